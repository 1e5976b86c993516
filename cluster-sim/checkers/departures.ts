/**
 * Checks the part of I14 that concerns nodes that leave: when a node is told that it has left, every blob that a manifest
 * names must be on the disk of another machine, too, whether or not the node knows of that manifest. Some of these nodes
 * then take their disks along, so `convergence.ts` shows whether anything is missing afterwards.
 */
import { type Digest, digestOf } from "../../shared/oci/digest.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { Findings } from "../model/findings.ts";
import { imageWith } from "../model/images.ts";
import type { Oracle } from "../model/oracle.ts";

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
  check(host: NodeHost, hasLost: boolean): void {
    const { hosts, oracle, findings } = this.#deps;
    if (hasLost || host.hasStorageFault) return;
    const others = hosts.filter((other) => other !== host && !other.isGone);
    const isAlone = (digest: Digest): boolean => host.holdsBlob(digest) && !others.some((one) => one.holdsBlob(digest));
    for (const { repo, digest } of oracle.linked()) {
      const { name, blobs } = imageWith(digest);
      for (const blob of blobs.map((bytes) => digestOf(bytes))) {
        if (oracle.isBlobRemoved(repo, blob) !== false) continue;
        findings.expect(
          !isAlone(blob),
          "I14 durability",
          () => `${host.name} has left with ${blob} of ${repo} ${name}`,
        );
      }
    }
  }
}
