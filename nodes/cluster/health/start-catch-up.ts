/**
 * Tells when a node that has started knows enough to be sent clients.
 *
 * A new node waits for its first catch-up: see `replication/new-node.ts`. At later starts it lacks only what it has
 * missed, and its region may be cut off, so it waits only a moment: for those changes, and until the members reach it
 * again, because a rollout stops the next node then.
 */

import { PeerError } from "../../../shared/cluster/peer-error.ts";
import type { VersionVector } from "../../../shared/crdt/version-vector.ts";
import type { PeerLink } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Membership } from "../membership/membership.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import type { NewNode } from "../replication/new-node.ts";
import { syncBarrier } from "../replication/sync-barrier.ts";
import { pause } from "../runtime/deadline.ts";
import type { Progress, Workers } from "../runtime/worker.ts";
import type { HealthCheck } from "./health-checks.ts";

const POLL_MS = 250;
const MEMBERS_WAIT_MS = 5_000;

type StartCatchUpDeps = Pick<Ports, "clock" | "timers"> & {
  readonly metadata: Metadata;
  readonly directory: PeerDirectory;
  readonly membership: Membership;
  readonly newNode: Pick<NewNode, "isWaiting" | "whyWaiting">;
  readonly workers: Workers;
};

export class StartCatchUp {
  readonly #deps: StartCatchUpDeps;
  #endMs: number | undefined;
  #isDone: boolean;

  constructor(deps: StartCatchUpDeps) {
    this.#deps = deps;
    this.#isDone = !deps.newNode.isWaiting && deps.membership.members().length <= 1;
    if (this.#isDone) return;
    deps.workers.add({
      name: "start-catch-up",
      work: async (signal) => await this.#step(signal),
      waitForWork: async (signal) => await pause(deps.timers, POLL_MS, signal),
    });
  }

  check(): HealthCheck {
    const reason = this.#deps.newNode.whyWaiting() ?? (this.#isDone ? undefined : "it is catching up");
    return { name: "catch-up", isPassing: reason === undefined, reason };
  }

  async #step(signal: AbortSignal): Promise<Progress> {
    const { newNode, clock } = this.#deps;
    if (newNode.isWaiting) return "idle";
    this.#endMs ??= clock.monotonicMs() + MEMBERS_WAIT_MS;
    const leftMs = Math.ceil(this.#endMs - clock.monotonicMs());
    this.#isDone = leftMs <= 0 || (await syncBarrier(this.#deps, leftMs, signal, this.#vectorOf)).length === 0;
    return this.#isDone ? "done" : "idle";
  }

  readonly #vectorOf = async (link: PeerLink, limit: AbortSignal): Promise<VersionVector> => {
    const { held, lag } = await link.report(limit);
    if (lag.some(({ source, isReachable }) => source === this.#deps.metadata.self.node && isReachable)) return held;
    throw new PeerError("unreachable", "the member does not reach this node yet");
  };
}
