/**
 * Runs one catch-up session on the side that lacks something: commits what the peer sends while more is coming. The way
 * is long and the disk is busy, so neither waits for the other. A few commits are under way while the next is gathered;
 * when there are more, the peer is not read.
 *
 * Registers from the live index are durable at once, and their dots are recorded as ranges beyond the heads, from which
 * any later session goes on.
 */

import { PeerError } from "../../../shared/cluster/peer-error.ts";
import { InvariantError, unreachable } from "../../../shared/invariant.ts";
import { OP_BATCH_BYTES_MAX } from "../../../shared/limits.ts";
import type { PullFrame } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Arrived } from "../../storage/replication/merge-remote.ts";
import { refusalReason } from "../../storage/replication/refusal-reason.ts";
import type { ReachablePeer } from "../membership/peer-directory.ts";
import { IdleTimeout } from "../runtime/idle-timeout.ts";
import { commitReceived, sizeOfChanges, tellRefusal } from "./commit-received.ts";

/** Number of changes from which on a catch-up session commits what it has collected. */
export const PULL_COMMIT_CHANGES = 500;
/** Maximum size of one commit of a catch-up session, however few changes it holds: several are in memory at once. */
export const PULL_COMMIT_BYTES_MAX = 8 * 1024 * 1024;

/** Maximum time without a frame. The answering node may have to read its whole index before the first one. */
const PULL_SILENCE_MS_MAX = 15_000;
/**
 * Time in which a peer must send at least `OP_BATCH_BYTES_MAX`, or it is left for another that holds what is missing.
 */
const PACE_MS = 60_000;
/** Maximum number of commits under way. Beyond it the peer is not read. */
const COMMITS_MAX = 2;

export type PullSessionDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly metadata: Metadata;
  /** Whether another peer could be asked for what the session is to bring. */
  readonly isHeldElsewhere: () => boolean;
};

export type PullEnd = "complete" | "broken" | "refused";

export class PullSession {
  readonly #deps: PullSessionDeps;
  readonly #member: ReachablePeer;
  readonly #ending: AbortController;
  readonly #commits: Promise<boolean>[] = [];
  #live: Uint8Array[] = [];
  #liveBytes = 0;
  /** Bytes received, and the time for which the peer was waited for, since the pace was last checked. */
  #received = { bytes: 0, waitedMs: 0 };

  constructor(deps: PullSessionDeps, member: ReachablePeer, ending: AbortController) {
    this.#deps = deps;
    this.#member = member;
    this.#ending = ending;
  }

  /** Runs the session. However it ends, what has come is durable when it resolves, unless it had to be refused. */
  async run(): Promise<PullEnd> {
    const { clock } = this.#deps;
    const { signal } = this.#ending;
    const idleTimeout = new IdleTimeout(this.#deps, PULL_SILENCE_MS_MAX, () => {
      this.#ending.abort(new Error("fell silent"));
    });
    const begunAt = this.#deps.metadata.releases;
    let isComplete = false;
    let askedAtMs = clock.monotonicMs();
    try {
      for await (const frame of this.#member.link.pull(this.#deps.metadata.versionVector().tellable(), signal)) {
        if (signal.aborted) break;
        idleTimeout.pause();
        const isTrickling = this.#notePace(frame, clock.monotonicMs() - askedAtMs);
        if (!(await this.#take(frame, begunAt))) return "refused";
        isComplete = frame.kind === "end";
        if (isTrickling && !isComplete && this.#deps.isHeldElsewhere()) return "broken";
        idleTimeout.heard();
        askedAtMs = clock.monotonicMs();
      }
      return isComplete ? "complete" : "broken";
    } catch (cause) {
      return endOf(this.#deps, this.#member, cause);
    } finally {
      idleTimeout.cancel();
      await this.#settle();
    }
  }

  /** Reports whether the peer has sent too little for the time that it was waited for. */
  #notePace(frame: PullFrame, waitedMs: number): boolean {
    this.#received.bytes += sizeOfChanges(frame);
    this.#received.waitedMs += waitedMs;
    if (this.#received.waitedMs < PACE_MS) return false;
    const { bytes } = this.#received;
    this.#received = { bytes: 0, waitedMs: 0 };
    return bytes < OP_BATCH_BYTES_MAX;
  }

  /** Takes a frame. @returns whether nothing had to be refused so far. */
  async #take(frame: PullFrame, begunAt: number): Promise<boolean> {
    switch (frame.kind) {
      case "live":
        this.#live.push(...frame.changes);
        this.#liveBytes += sizeOfChanges(frame);
        return !this.#isEnough() || (await this.#keepLive());
      case "ops":
      case "unapplied":
        return (await this.#keepLive()) && (await this.#keep(frame));
      case "end":
        // The end is committed only when all that it vouches for is here.
        return (await this.#settle()) && (await commitReceived(this.#deps, this.#member, { ...frame, begunAt }));
      default:
        return unreachable(frame);
    }
  }

  /** Reports whether the gathered changes are worth a commit, or must not grow. */
  #isEnough(): boolean {
    return this.#live.length >= PULL_COMMIT_CHANGES || this.#liveBytes >= PULL_COMMIT_BYTES_MAX;
  }

  async #keepLive(): Promise<boolean> {
    const changes = this.#live;
    if (changes.length === 0) return true;
    this.#live = [];
    this.#liveBytes = 0;
    return await this.#keep({ kind: "live", changes });
  }

  /** Begins a commit, and waits while too many are under way. @returns whether nothing was refused. */
  async #keep(arrived: Arrived): Promise<boolean> {
    this.#commits.push(commitReceived(this.#deps, this.#member, arrived));
    return this.#commits.length <= COMMITS_MAX || (await this.#commits.shift()) === true;
  }

  async #settle(): Promise<boolean> {
    const isKept = await this.#keepLive();
    const kept = await Promise.all(this.#commits.splice(0));
    return isKept && !kept.includes(false);
  }
}

/** Classifies the error of a call: `broken` when the link failed, `refused` when the peer did or sent nonsense. */
export function endOf(
  deps: Pick<PullSessionDeps, "metadata" | "telemetry">,
  member: ReachablePeer,
  cause: unknown,
): "broken" | "refused" {
  if (cause instanceof InvariantError) throw cause;
  if (cause instanceof PeerError && cause.code === "TOOMANYREQUESTS") return "broken";
  const isPeersFault = cause instanceof PeerError && (cause.kind === "failed" || cause.kind === "refused");
  if (!isPeersFault && refusalReason(cause) === undefined) return "broken";
  tellRefusal(deps, member, cause);
  return "refused";
}
