/**
 * Tells a large blob that is on its way from one that stands still, for a node that waits for `PeerCalls.keep`.
 *
 * Fetching and hashing count their bytes. Storing a blob in a bucket, or copying it there, counts none, so it gets a
 * time that follows the blob's size. A repeated attempt counts only beyond the bytes that an earlier one has reached,
 * or a copy that always fails at the end would be waited for without end.
 */
import { commitMsFor } from "../../../shared/commit-time.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Clock } from "../../ports/clock.ts";
import type { KeepJob } from "../../ports/peers.ts";

type Progress = { received: number; hashed: number; advancedAtMs: number | undefined; isRunning: boolean };

export class KeepProgress {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #byDigest = new Map<Digest, Progress>();

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** Runs an attempt, which reports whether the blob is now stored and valid. */
  async track(digest: Digest, attempt: () => Promise<boolean>): Promise<void> {
    const first = { received: 0, hashed: 0, advancedAtMs: this.#clock.monotonicMs(), isRunning: true };
    const progress = this.#byDigest.getOrInsert(digest, first);
    progress.isRunning = true;
    try {
      if (await attempt()) this.#byDigest.delete(digest);
    } finally {
      progress.isRunning = false;
      progress.advancedAtMs = undefined;
    }
  }

  /** `bytes` is the total of that step in the running attempt. */
  note(digest: Digest, step: "received" | "hashed", bytes: number): void {
    const progress = this.#byDigest.get(digest);
    if (progress === undefined || bytes <= progress[step]) return;
    progress[step] = bytes;
    progress.advancedAtMs = this.#clock.monotonicMs();
  }

  /** Returns the running attempts that have advanced. */
  jobs(receivedBytes: (digest: Digest) => number): readonly KeepJob[] {
    const jobs: KeepJob[] = [];
    for (const [digest, progress] of this.#byDigest) {
      if (progress.isRunning) this.note(digest, "received", receivedBytes(digest));
      const { advancedAtMs } = progress;
      if (advancedAtMs !== undefined) jobs.push({ digest, idleMs: this.#clock.monotonicMs() - advancedAtMs });
    }
    return jobs;
  }

  forgetFailed(): void {
    for (const [digest, { isRunning }] of this.#byDigest) if (!isRunning) this.#byDigest.delete(digest);
  }
}

/** Returns for how long all of the `awaited` blobs have stood still at a node with these jobs; infinite if none runs. */
export function stalledMs(jobs: readonly KeepJob[], awaited: ReadonlyMap<Digest, { readonly size: number }>): number {
  const times = jobs.flatMap(({ digest, idleMs }) => {
    const blob = awaited.get(digest);
    return blob === undefined ? [] : [Math.max(0, idleMs - commitMsFor(blob.size))];
  });
  return Math.min(...times);
}
