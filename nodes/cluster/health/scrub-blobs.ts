/**
 * Hashes every blob on the disk, round after round, so that corruption is found while another node still has a good
 * copy.
 *
 * A round goes through the blobs in the order of their digests. So the next one is always the one that was verified the
 * longest ago, of those that were here when the round began, and the position fits in one row. A new round begins 25
 * days after the last one did, which leaves five days to finish within 30. Reads are rate-limited. When a pause takes
 * much longer than it should, the machine is busy, and the scrubber waits for another quarter of a second.
 *
 * Neither limit may make a round late. Digests are spread evenly, so the current one says how much is left: a round
 * that would not end before the next is due goes as fast as it must, and one that is days behind ignores the load.
 *
 * The alternative, storing when each blob was verified and always taking the oldest next, costs a row and an fsync
 * per blob. The order would differ only for blobs that have just been written, and hashed anyhow.
 */

import {
  BLOB_READ_CHUNK_BYTES,
  BLOB_VERIFIED_MS_MAX,
  SCRUB_BACKOFF_MS,
  SCRUB_LATE_MS,
  SCRUB_ROUND_MS,
} from "../../../shared/limits.ts";
import { type Digest, positionOf } from "../../../shared/oci/digest.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import type { BlobCheck } from "../../storage/blobs/verified-blobs.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { writeIfPossible } from "../../storage/metadata/saved-state.ts";
import { unlessDamaged } from "../../storage/schema/envelope.ts";
import { NO_SCRUB, type ScrubRow } from "../../storage/schema/rows.ts";
import { untilDueMs } from "../runtime/schedule.ts";
import type { Workers } from "../runtime/worker.ts";

/** How long after a start the scrubber begins, and how long it waits after a disk error. */
export const SCRUB_START_MS = 60 * 1000;
/** A fixed cost per blob for the rate limit, so that many small blobs are not read in a burst. */
const SCRUB_BLOB_COST_BYTES = 16 * 1024;
/** Bytes after which the scrubber saves its position: at most this much is hashed again after a crash. */
const SCRUB_SAVE_BYTES = 256 * 1024 * 1024;

const SCHEDULE_SLIP_MS_MAX = BLOB_VERIFIED_MS_MAX - SCRUB_ROUND_MS;
/** Minimum time to finish an overdue round, so that a node that was down for weeks does not saturate its disk. */
const REMAINING_MS_MIN = 24 * 60 * 60 * 1000;

/** Values of the label `result`, which dashboards rely on. */
const RESULT_LABELS = { valid: "sound", corrupt: "rotten", unreadable: "unreadable" } as const;

export type ScrubBlobsDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly metadata: Pick<Metadata, "reader" | "transact" | "self" | "fenceReason">;
  readonly blobs: Pick<Blobs, "scrub" | "auditRemote">;
  readonly workers: Pick<Workers, "add">;
  readonly scrubBytesPerSecond: number;
};

class BlobRemovedError extends Error {}

export class ScrubBlobs {
  readonly #deps: ScrubBlobsDeps;
  #isLoaded = false;
  /** Each process lists its bucket once, because a restored data directory may have the rows of other objects. */
  #hasListed = false;
  #progress: ScrubRow = NO_SCRUB;
  /** Bytes read since the rate limiter last slept. */
  #unthrottledBytes = 0;
  #unsavedBytes = 0;

  constructor(deps: ScrubBlobsDeps) {
    this.#deps = deps;
    deps.workers.add({
      name: "scrub",
      retry: { firstMs: SCRUB_START_MS, maxMs: SCRUB_START_MS },
      work: async (signal) => {
        await (this.#isLoaded ? this.#check(signal) : this.#load());
        return "idle";
      },
      waitForWork: async (signal) =>
        await deps.timers.sleep(Math.max(SCRUB_START_MS, this.#hasListed ? this.#untilNextRoundMs() : 0), signal),
      close: async () => {
        if (this.#unsavedBytes > 0) await this.#save();
      },
    });
  }

  /** Progress of the current round, or the result of the last one. */
  get progress(): ScrubRow {
    return this.#progress;
  }

  /** If the progress is damaged, the round restarts. */
  async #load(): Promise<void> {
    this.#progress = (await unlessDamaged(this.#deps.metadata.reader.nodeState.scrub())) ?? NO_SCRUB;
    this.#isLoaded = true;
    this.#updateGauge();
  }

  /** Returns the ms until the next round begins; 0 when one is unfinished. */
  #untilNextRoundMs(): number {
    const { startedMs, after } = this.#progress;
    return after !== undefined || startedMs === 0 ? 0 : untilDueMs(this.#deps.clock, startedMs, SCRUB_ROUND_MS);
  }

  async #check(signal: AbortSignal): Promise<void> {
    const isDue = this.#hasListed || this.#untilNextRoundMs() <= 0;
    await (isDue ? this.#runRound(signal) : this.#deps.blobs.auditRemote(signal));
    this.#hasListed = true;
  }

  /** Runs or resumes a round. After a failure, it resumes at the same blob. */
  async #runRound(signal: AbortSignal): Promise<void> {
    const { blobs, clock, metadata, telemetry } = this.#deps;
    if (this.#progress.after === undefined) this.#progress = { ...NO_SCRUB, startedMs: Math.max(1, clock.wallMs()) };
    const onDamaged = (error: Error): void =>
      telemetry.log("warn", "scrubbing was interrupted", { problem: String(error) });
    for (;;) {
      signal.throwIfAborted();
      const next = await metadata.reader.blobAfter(this.#progress.after, onDamaged);
      if (next === undefined) break;
      await this.#recordCheck(next.digest, next.size, await this.#scrub(next.digest, signal));
    }
    await blobs.auditRemote(signal);
    this.#progress = { ...this.#progress, after: undefined };
    await this.#save();
    telemetry.log("info", "every blob was checked", { blobs: this.#progress.blobs, rotten: this.#progress.corrupt });
  }

  /** Stops if the blob is removed: its open file would keep the space, for hours if it is large. */
  async #scrub(digest: Digest, signal: AbortSignal): Promise<BlobCheck | undefined> {
    const { blobs, metadata } = this.#deps;
    const pace = async (bytes: number): Promise<void> => {
      await this.#throttle(bytes, signal);
      if ((await metadata.reader.blob(digest)) === undefined) throw new BlobRemovedError();
    };
    try {
      return await blobs.scrub(digest, pace, "routine");
    } catch (cause) {
      if (cause instanceof BlobRemovedError) return undefined;
      throw cause;
    }
  }

  /** Records a check; `undefined` for a blob that was deleted meanwhile. */
  async #recordCheck(digest: Digest, size: number, check: BlobCheck | undefined): Promise<void> {
    const { telemetry } = this.#deps;
    telemetry.count("meridian_scrubbed_bytes_total", {}, size);
    if (check !== undefined) telemetry.count("meridian_scrubbed_blobs_total", { result: RESULT_LABELS[check] });
    const { startedMs, blobs, bytes, corrupt } = this.#progress;
    this.#progress = {
      startedMs,
      after: digest,
      blobs: blobs + 1,
      bytes: bytes + size,
      corrupt: corrupt + (check === "corrupt" ? 1 : 0),
    };
    this.#unthrottledBytes += SCRUB_BLOB_COST_BYTES;
    this.#unsavedBytes += size + SCRUB_BLOB_COST_BYTES;
    if (this.#unsavedBytes >= SCRUB_SAVE_BYTES) await this.#save();
  }

  async #throttle(bytes: number, signal: AbortSignal): Promise<void> {
    const { scrubBytesPerSecond, clock, timers } = this.#deps;
    this.#unthrottledBytes += bytes;
    if (this.#unthrottledBytes < BLOB_READ_CHUNK_BYTES) return;
    const pauseMs = (this.#unthrottledBytes / Math.max(scrubBytesPerSecond, this.#bytesPerSecondNeeded())) * 1000;
    this.#unthrottledBytes = 0;
    const dueMs = clock.monotonicMs() + pauseMs;
    await timers.sleep(pauseMs, signal);
    const isBusy = clock.monotonicMs() - dueMs > SCRUB_LATE_MS;
    if (isBusy && !this.#isLate()) await timers.sleep(SCRUB_BACKOFF_MS, signal);
  }

  /** Returns the rate that ends the round before the next one is due, estimated from the part that is done. */
  #bytesPerSecondNeeded(): number {
    const { after, bytes } = this.#progress;
    const fractionDone = positionOf(after);
    if (fractionDone === 0) return 0;
    const leftMs = Math.max(REMAINING_MS_MIN, SCRUB_ROUND_MS - this.#elapsedMs());
    return (bytes * (1 / fractionDone - 1) * 1000) / leftMs;
  }

  #isLate(): boolean {
    return this.#elapsedMs() - positionOf(this.#progress.after) * SCRUB_ROUND_MS > SCHEDULE_SLIP_MS_MAX;
  }

  #elapsedMs(): number {
    return this.#deps.clock.wallMs() - this.#progress.startedMs;
  }

  /** Stores the progress. If that fails, some blobs are hashed once more after a restart. */
  async #save(): Promise<void> {
    const { metadata } = this.#deps;
    this.#unsavedBytes = 0;
    this.#updateGauge();
    if (metadata.fenceReason() !== undefined) return;
    const row = this.#progress;
    await writeIfPossible(metadata, async (transaction) => transaction.putScrub(row));
  }

  #updateGauge(): void {
    this.#deps.telemetry.set("meridian_scrub_round_start_seconds", {}, this.#progress.startedMs / 1000);
  }
}
