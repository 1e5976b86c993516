/**
 * Decides when a started node has caught up enough to receive traffic.
 *
 * A new node waits for its first catch-up: see `replication/new-node.ts`. A restarted node may be partitioned, so it
 * waits only briefly: for the changes that it missed, and until the members can reach it again, because a rollout stops
 * the next node as soon as this check passes.
 */

import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Membership } from "../membership/membership.ts";
import { otherMembers } from "../membership/other-members.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import type { NewNode } from "../replication/new-node.ts";
import { type FetchVector, syncBarrier, vectorOnceReached } from "../replication/sync-barrier.ts";
import { pause } from "../runtime/deadline.ts";
import type { Progress, Workers } from "../runtime/worker.ts";
import type { HealthCheck } from "./health-checks.ts";

const POLL_MS = 250;
const MEMBERS_WAIT_MS = 5_000;

type StartCatchUpDeps = Pick<Ports, "clock" | "timers"> & {
  readonly metadata: Metadata;
  readonly directory: PeerDirectory;
  readonly membership: Membership;
  readonly newNode: Pick<NewNode, "isWaiting" | "waitingReason">;
  readonly workers: Workers;
};

export class StartCatchUp {
  readonly #deps: StartCatchUpDeps;
  /** Members that this node has synced with, and does not call again. */
  readonly #synced = new Set<NodeId>();
  #deadlineMs: number | undefined;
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
    const reason = this.#deps.newNode.waitingReason() ?? (this.#isDone ? undefined : "it is catching up");
    return { name: "catch-up", isPassing: reason === undefined, reason };
  }

  async #step(signal: AbortSignal): Promise<Progress> {
    const { newNode, clock } = this.#deps;
    if (newNode.isWaiting) return "idle";
    this.#deadlineMs ??= clock.monotonicMs() + MEMBERS_WAIT_MS;
    const leftMs = Math.ceil(this.#deadlineMs - clock.monotonicMs());
    this.#isDone = leftMs <= 0 || (await this.#syncWithMembers(leftMs, signal));
    return this.#isDone ? "done" : "idle";
  }

  async #syncWithMembers(timeoutMs: number, signal: AbortSignal): Promise<boolean> {
    const members = otherMembers(this.#deps.directory, this.#deps.membership);
    const behind = new Set(await syncBarrier(this.#deps, timeoutMs, signal, this.#fetchVersionVector));
    for (const { node } of members) if (!behind.has(node)) this.#synced.add(node);
    return behind.isSubsetOf(this.#synced);
  }

  readonly #fetchVersionVector: FetchVector = async (link, deadline, node) =>
    this.#synced.has(node)
      ? this.#deps.metadata.versionVector()
      : await vectorOnceReached(this.#deps, link, deadline, node);
}
