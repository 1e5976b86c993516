/**
 * Tells when a node that has started knows enough to be sent clients.
 *
 * On an empty directory it would deny that images exist, so it waits for its first catch-up however long that takes,
 * also through restarts. At later starts it lacks only what it has missed, and its region may be cut off, so it waits
 * only a moment: for those changes, and until the members reach it again, because a rollout stops the next node then.
 */

import { PeerError } from "../../../shared/cluster/peer-error.ts";
import type { NodeConfig } from "../../../shared/config/config.ts";
import { VersionVector } from "../../../shared/crdt/version-vector.ts";
import { UNAVAILABLE_RETRY_AFTER_SECONDS } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { PeerLink } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { putMark, readMark } from "../../storage/metadata/node-marks.ts";
import { writeIfPossible } from "../../storage/metadata/saved-state.ts";
import type { Membership } from "../membership/membership.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import { FirstCatchUp } from "../replication/first-catch-up.ts";
import { syncBarrier } from "../replication/sync-barrier.ts";
import { pause } from "../runtime/deadline.ts";
import type { Progress, Workers } from "../runtime/worker.ts";
import type { HealthCheck } from "./health-checks.ts";

const POLL_MS = 250;
const MEMBERS_WAIT_MS = 5_000;
/** How long after its start a new node expects a first answer. */
const FIRST_ANSWER_MS = 2_000;
const POLICY_WAIT_MS = 5_000;
const POLICY_POLL_MS = 50;

type StartCatchUpDeps = Pick<Ports, "clock" | "timers"> & {
  readonly config: Pick<NodeConfig, "join" | "forceSolo">;
  readonly metadata: Metadata;
  readonly directory: PeerDirectory;
  readonly membership: Membership;
  readonly workers: Workers;
};

export class StartCatchUp {
  readonly #deps: StartCatchUpDeps;
  readonly #startedMs: number;
  #first: FirstCatchUp | undefined;
  #endMs: number | undefined;
  #isDone: boolean;

  private constructor(deps: StartCatchUpDeps, isFirst: boolean) {
    this.#deps = deps;
    this.#startedMs = deps.clock.monotonicMs();
    if (isFirst) {
      this.#first = new FirstCatchUp(deps, {
        phaseOf: ({ isCatchingUp }) => (isCatchingUp ? "pending" : "ready"),
        isExempt: () => false,
      });
    }
    this.#isDone = !isFirst && deps.membership.members().length <= 1;
    if (this.#isDone) return;
    deps.workers.add({
      name: "start-catch-up",
      work: async (signal) => await this.#step(signal),
      waitForWork: async (signal) => await pause(deps.timers, POLL_MS, signal),
    });
  }

  static async open(deps: StartCatchUpDeps): Promise<StartCatchUp> {
    const { metadata, membership, config } = deps;
    const isMarked = (await readMark(metadata, "catching-up")) !== undefined;
    // Not `metadata.isNew`: an earlier start may have failed before it came here.
    const isEmpty = membership.members().length <= 1 && new VersionVector().covers(metadata.versionVector());
    const isJoining = isEmpty && config.join.length > 0;
    if (isJoining && !isMarked) await storeMark(metadata, 1);
    return new StartCatchUp(deps, isMarked || isJoining);
  }

  /** Whether this data directory has yet to catch up for the first time. */
  get isFirst(): boolean {
    return this.#first !== undefined;
  }

  /**
   * Resolves when a new node has caught up, because the policy may bar a repository from its region, and the first version
   * to arrive may be an old one. A node that reaches nobody cannot find out, and goes on as one side of a cut does.
   * @throws {RegistryError} `UNAVAILABLE` when that takes too long.
   */
  async awaitPolicy(): Promise<void> {
    const { clock, timers, workers } = this.#deps;
    const askedMs = clock.monotonicMs();
    while (this.#first !== undefined) {
      const nowMs = clock.monotonicMs();
      if (nowMs - this.#startedMs >= FIRST_ANSWER_MS && !this.#first.hasSource()) return;
      if (nowMs - askedMs >= POLICY_WAIT_MS || workers.signal.aborted) {
        throw new RegistryError("UNAVAILABLE", undefined, {
          message: "this node is new, and has yet to learn the cluster's policy",
          retryAfterSeconds: UNAVAILABLE_RETRY_AFTER_SECONDS,
        });
      }
      await pause(timers, POLICY_POLL_MS, workers.signal);
    }
  }

  check(): HealthCheck {
    const name = "catch-up";
    if (this.#isDone) return { name, isPassing: true };
    const awaited = this.#first?.awaited() ?? [];
    const reason = awaited.length > 0 ? `it is new, and waits for ${awaited.join(", ")}` : "it is catching up";
    return { name, isPassing: false, reason };
  }

  async #step(signal: AbortSignal): Promise<Progress> {
    const { config, metadata, clock } = this.#deps;
    if (this.#first !== undefined) {
      if (!config.forceSolo && (await this.#first.sources(signal)) === undefined) return "idle";
      await storeMark(metadata, undefined);
      this.#first = undefined;
    }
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

async function storeMark(metadata: Metadata, value: number | undefined): Promise<void> {
  await writeIfPossible(metadata, async (transaction) => putMark(transaction, "catching-up", value));
}
