/**
 * Delays the first requests of a started node until it has its neighbours' writes. They acknowledged those without it
 * while it was down, and a load balancer may not have noticed the restart at all.
 */

import { type ClusterMember, isInCluster } from "../../../shared/cluster/member.ts";
import type { VersionVector } from "../../../shared/crdt/version-vector.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { askPeer, type PeerCall } from "../membership/ask-members.ts";
import type { Membership } from "../membership/membership.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import type { NewNode } from "../replication/new-node.ts";
import { vectorOnceReached } from "../replication/sync-barrier.ts";
import { pause, waitAtMost, withTimeout } from "../runtime/deadline.ts";
import { untilCommitted } from "../runtime/until-committed.ts";
import type { Progress, Workers } from "../runtime/worker.ts";

const POLL_MS = 25;
/** After this time the node serves what it has. */
export const CATCH_UP_MS_MAX = 3_000;

type Deps = Pick<Ports, "clock" | "timers"> & {
  readonly metadata: Metadata;
  readonly directory: PeerDirectory;
  readonly membership: Membership;
  readonly newNode: Pick<NewNode, "isWaiting">;
  readonly workers: Workers;
  readonly isRescue: boolean;
};

export class NeighbourCatchUp {
  /** Whether the region had other members when this process started. */
  readonly hadNeighbours: boolean;
  readonly #deps: Deps;
  readonly #startedMs: number;
  readonly #done = Promise.withResolvers<undefined>();
  #isDone: boolean;

  constructor(deps: Deps) {
    this.#deps = deps;
    this.#startedMs = deps.clock.monotonicMs();
    this.hadNeighbours = !deps.isRescue && this.#neighbours().length > 0;
    this.#isDone = deps.isRescue || (!deps.newNode.isWaiting && !this.hadNeighbours);
    if (this.#isDone) return;
    deps.workers.add({
      name: "neighbour-catch-up",
      work: async (signal) => await this.#step(signal),
      waitForWork: async (signal) => await pause(deps.timers, POLL_MS, signal),
    });
  }

  /**
   * A new node's first catch-up may take any time, and counts only just after a restart: the node may then have stale
   * accounts from its previous run.
   */
  get isRunning(): boolean {
    const { newNode, clock } = this.#deps;
    if (this.#isDone) return false;
    return !newNode.isWaiting || (this.hadNeighbours && clock.monotonicMs() < this.#startedMs + CATCH_UP_MS_MAX);
  }

  async wait(): Promise<void> {
    if (!this.#isDone) await waitAtMost(this.#deps.timers, CATCH_UP_MS_MAX, this.#done.promise);
  }

  async #step(signal: AbortSignal): Promise<Progress> {
    if (this.#deps.newNode.isWaiting) return "idle";
    const catchUp = async (deadline: AbortSignal) =>
      await Promise.all(this.#neighbours().map(async (member) => await this.#catchUpWith(member, deadline)));
    await withTimeout(this.#deps.timers, CATCH_UP_MS_MAX, catchUp, signal);
    this.#isDone = true;
    this.#done.resolve(undefined);
    return "done";
  }

  /** Asks once the neighbour reaches this node, because it waits for this node from then on. */
  async #catchUpWith({ node, address }: ClusterMember, signal: AbortSignal): Promise<void> {
    const { directory, metadata, timers } = this.#deps;
    const ask: PeerCall<VersionVector> = async (link, deadline) =>
      await vectorOnceReached(this.#deps, link, deadline, node);
    while (!signal.aborted) {
      // Until a node has answered since the start, the directory knows only its address.
      const peer = directory.peer(node) ?? directory.peers().find((one) => one.address === address);
      if (peer?.reachability === "unreachable") return;
      const { answer: held } = await askPeer(this.#deps, directory.peer(node), { signal }, ask);
      if (held !== undefined) {
        await untilCommitted(metadata, async () => await this.#serves(held), signal);
        return;
      }
      await pause(timers, POLL_MS, signal);
    }
  }

  async #serves(held: VersionVector): Promise<boolean> {
    const { metadata } = this.#deps;
    return metadata.versionVector().covers(held) && (await metadata.wantedContents()).length === 0;
  }

  #neighbours(): readonly ClusterMember[] {
    const { membership, metadata } = this.#deps;
    return membership
      .members()
      .filter(({ isSelf, region, status }) => !isSelf && region === metadata.self.region && isInCluster(status));
  }
}
