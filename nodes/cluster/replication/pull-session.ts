/**
 * Runs the receiving side of one catch-up session. Receiving and committing are pipelined, since both the network and
 * the disk are slow: a few commits run while the next batch is collected. Beyond that, reading pauses.
 *
 * Registers from the peer's live index (its current state, as opposed to its op log) are committed as they arrive.
 * Their dots are recorded as ranges in the version vector, so that any later session can resume.
 */

import { PeerError } from "../../../shared/cluster/peer-error.ts";
import { InvariantError, unreachable } from "../../../shared/invariant.ts";
import { OP_BATCH_BYTES_MAX } from "../../../shared/limits.ts";
import type { PullFrame } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { RemoteData } from "../../storage/replication/merge-remote.ts";
import { refusalReason } from "../../storage/replication/refusal-reason.ts";
import type { ReachablePeer } from "../membership/peer-directory.ts";
import { IdleTimeout } from "../runtime/idle-timeout.ts";
import { commitReceived, logRefusal, sizeOfChanges } from "./commit-received.ts";

/** A session commits once it has collected this many changes. */
export const PULL_COMMIT_CHANGES = 500;
/** Maximum size of one commit of a catch-up session, however few changes it holds: several are in memory at once. */
export const PULL_COMMIT_BYTES_MAX = 8 * 1024 * 1024;

/** Maximum time without a frame. The answering node may have to read its whole index before the first one. */
const IDLE_TIMEOUT_MS = 15_000;
/** A peer that sends less than `OP_BATCH_BYTES_MAX` in this time is dropped, if another has the missing ops. */
const THROUGHPUT_WINDOW_MS = 60_000;
/** Maximum number of commits in flight. Beyond it the peer is not read. */
const INFLIGHT_COMMITS_MAX = 2;

export type PullSessionDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly metadata: Metadata;
  /** Whether another peer also holds the missing ops. */
  readonly isHeldElsewhere: () => boolean;
};

export type PullEnd = "complete" | "broken" | "refused";

export class PullSession {
  readonly #deps: PullSessionDeps;
  readonly #member: ReachablePeer;
  readonly #controller: AbortController;
  readonly #commits: Promise<boolean>[] = [];
  #liveChanges: Uint8Array[] = [];
  #liveBytes = 0;
  /** Bytes received, and time spent waiting for the peer, since the last throughput check. */
  #received = { bytes: 0, waitedMs: 0 };

  constructor(deps: PullSessionDeps, member: ReachablePeer, controller: AbortController) {
    this.#deps = deps;
    this.#member = member;
    this.#controller = controller;
  }

  /** Runs the session. However it ends, all received changes that were not refused are durable on return. */
  async run(): Promise<PullEnd> {
    const { clock } = this.#deps;
    const { signal } = this.#controller;
    const idleTimeout = new IdleTimeout(this.#deps, IDLE_TIMEOUT_MS, () => {
      this.#controller.abort(new Error("fell silent"));
    });
    const begunAt = this.#deps.metadata.releases;
    let isComplete = false;
    let waitStartedMs = clock.monotonicMs();
    try {
      for await (const frame of this.#member.link.pull(this.#deps.metadata.versionVector().truncated(), signal)) {
        if (signal.aborted) break;
        idleTimeout.pause();
        const isTooSlow = this.#checkThroughput(frame, clock.monotonicMs() - waitStartedMs);
        if (!(await this.#handleFrame(frame, begunAt))) return "refused";
        isComplete = frame.kind === "end";
        if (isTooSlow && !isComplete && this.#deps.isHeldElsewhere()) return "broken";
        idleTimeout.reset();
        waitStartedMs = clock.monotonicMs();
      }
      return isComplete ? "complete" : "broken";
    } catch (cause) {
      return classifyStreamError(this.#deps, this.#member, cause);
    } finally {
      idleTimeout.cancel();
      await this.#flush();
    }
  }

  /** Records a frame, and returns whether the peer's throughput is below the minimum. */
  #checkThroughput(frame: PullFrame, waitedMs: number): boolean {
    this.#received.bytes += sizeOfChanges(frame);
    this.#received.waitedMs += waitedMs;
    if (this.#received.waitedMs < THROUGHPUT_WINDOW_MS) return false;
    const { bytes } = this.#received;
    this.#received = { bytes: 0, waitedMs: 0 };
    return bytes < OP_BATCH_BYTES_MAX;
  }

  /** Returns false once a commit is refused. `begunAt` is the number of quarantine releases at the session's start. */
  async #handleFrame(frame: PullFrame, begunAt: number): Promise<boolean> {
    switch (frame.kind) {
      case "live":
        this.#liveChanges.push(...frame.changes);
        this.#liveBytes += sizeOfChanges(frame);
        return !this.#isBatchFull() || (await this.#commitLive());
      case "ops":
      case "unapplied":
        return (await this.#commitLive()) && (await this.#commit(frame));
      case "end":
        // The end frame advances the version vector, so commit it only after all earlier frames are durable.
        return (await this.#flush()) && (await commitReceived(this.#deps, this.#member, { ...frame, begunAt }));
      default:
        return unreachable(frame);
    }
  }

  #isBatchFull(): boolean {
    return this.#liveChanges.length >= PULL_COMMIT_CHANGES || this.#liveBytes >= PULL_COMMIT_BYTES_MAX;
  }

  async #commitLive(): Promise<boolean> {
    const changes = this.#liveChanges;
    if (changes.length === 0) return true;
    this.#liveChanges = [];
    this.#liveBytes = 0;
    return await this.#commit({ kind: "live", changes });
  }

  /** Begins a commit, and waits while too many are in flight. @returns whether nothing was refused. */
  async #commit(arrived: RemoteData): Promise<boolean> {
    this.#commits.push(commitReceived(this.#deps, this.#member, arrived));
    return this.#commits.length <= INFLIGHT_COMMITS_MAX || (await this.#commits.shift()) === true;
  }

  async #flush(): Promise<boolean> {
    const isCommitted = await this.#commitLive();
    const results = await Promise.all(this.#commits.splice(0));
    return isCommitted && !results.includes(false);
  }
}

/** Classifies the error of a call: `broken` when the link failed, `refused` on a peer error or invalid data. */
export function classifyStreamError(
  deps: Pick<PullSessionDeps, "metadata" | "telemetry">,
  member: ReachablePeer,
  cause: unknown,
): "broken" | "refused" {
  if (cause instanceof InvariantError) throw cause;
  if (cause instanceof PeerError && cause.code === "TOOMANYREQUESTS") return "broken";
  const isPeersFault = cause instanceof PeerError && (cause.kind === "failed" || cause.kind === "refused");
  if (!isPeersFault && refusalReason(cause) === undefined) return "broken";
  logRefusal(deps, member, cause);
  return "refused";
}
