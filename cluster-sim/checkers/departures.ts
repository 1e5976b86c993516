/**
 * Checks the part of I14 that concerns nodes that leave: when a node is told that it has left, every blob of the images
 * that it shows must be on the disk of another machine, too. Some of these nodes then take their disks along, so
 * `convergence.ts` shows whether anything is missing afterwards.
 */
import type { Digest } from "../../shared/digest.ts";
import type { NodeHost } from "../node-host.ts";
import type { Oracle } from "../oracle.ts";
import type { Findings } from "./findings.ts";
import { blobsBelow, EVERYTHING } from "./shown-images.ts";

export type DeparturesDeps = {
  readonly hosts: readonly NodeHost[];
  readonly oracle: Oracle;
  readonly findings: Findings;
};

export class Departures {
  readonly #deps: DeparturesDeps;

  constructor(deps: DeparturesDeps) {
    this.#deps = deps;
  }

  /**
   * Checks `host`, which has just left. With `hasLost` nothing is checked: another node has lost its disk, and with it
   * copies that it had promised to keep.
   */
  async check(host: NodeHost, hasLost: boolean): Promise<void> {
    const { hosts, oracle, findings } = this.#deps;
    const { node } = host;
    if (node === undefined || hasLost || host.isIll) return;
    const others = hosts.filter((other) => other !== host && !other.isGone);
    const isAlone = (digest: Digest): boolean => host.holdsBlob(digest) && !others.some((one) => one.holdsBlob(digest));
    for (const repo of (await node.operations.listRepositories.run(EVERYTHING)).entries) {
      for (const { tag, digest } of (await node.operations.listTagStates.run(repo, EVERYTHING)).entries) {
        for (const blob of await blobsBelow(node, digest, (child) => oracle.isLinked(repo, child))) {
          if (oracle.isBlobRemoved(repo, blob) !== false) continue;
          const what = (): string => `${host.name} has left, and with it ${blob} of ${repo}:${tag}`;
          findings.expect(!isAlone(blob), "I14 durability", what);
        }
      }
    }
  }
}
