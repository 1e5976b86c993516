/**
 * Remembers which blobs on the disk have been found to match their digests.
 *
 * Disks may return other bytes than they were given, and hashing costs more than sending, so it can't be done for every
 * reader. Instead, no read gets a blob's last byte before this process has hashed all of it. It is hashed again when
 * its stamp (a file version) changes, and when the last hash is too old; a scrubber hashes blobs that are not read. So
 * nothing that happens to a file while the node is down, or through the file system while it is up, goes unnoticed.
 * What is corrupted on the disk after it was hashed is found by the scrubber, and by the client, who hashes too. Small
 * blobs are not handled here: they are hashed on their way into memory and served from there.
 *
 * A large file is hashed while it is sent (`read-while-checking.ts`), because nobody waits minutes for a first byte. Any
 * other is hashed first: if it is corrupt, the same request is served from another node, and the client never notices.
 */
import { LRUCache } from "lru-cache";
import { Mutex } from "../../../shared/collections/mutex.ts";
import { BLOB_VERIFIED_MS_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { StoredBlob } from "../../ports/blob-store.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";
import { readWhileChecking } from "./read-while-checking.ts";
import { type BlobCheck, type Pace, RunningCheck } from "./running-check.ts";

export type { BlobCheck };

/** How many blobs are remembered as hashed since the start. Any other is hashed again when it is served. */
const VERIFIED_BLOBS_MAX = 50_000;

type Verified = { readonly stamp: string; readonly atMs: number };
type SharedCheck = { readonly check: RunningCheck; users: number };

export class VerifiedBlobs {
  readonly #clock: Clock;
  readonly #verified = new LRUCache<string, Verified>({ maxSize: VERIFIED_BLOBS_MAX, sizeCalculation: () => 1 });
  readonly #inFlight = new Map<string, SharedCheck>();
  /** The cleanup of readers that have closed before their check had ended. */
  readonly #lingering = new Set<Promise<void>>();
  readonly #takeTurn: Pace;

  /** With `timers`, the checks that run beside downloads together hash one chunk per iteration of the event loop. */
  constructor(clock: Clock, timers?: Pick<Timers, "sleep">) {
    this.#clock = clock;
    const mutex = new Mutex();
    this.#takeTurn = async () => await mutex.run(async () => await timers?.sleep(0));
  }

  trust(digest: Digest, stamp: string): void {
    this.#verified.set(digest, { stamp, atMs: this.#clock.monotonicMs() });
  }

  /** Makes the next reader hash the blob. */
  distrust(digest: Digest): void {
    this.#verified.delete(digest);
  }

  isTrusted(digest: Digest, stamp: string): boolean {
    const verified = this.#verified.get(digest);
    return verified?.stamp === stamp && this.#clock.monotonicMs() - verified.atMs < BLOB_VERIFIED_MS_MAX;
  }

  isAdvancing(digest: Digest): boolean {
    return this.#inFlight.entries().some(([name, { check }]) => name.startsWith(digest) && check.isAdvancing);
  }

  /** Hashes all of `blob`. Concurrent callers share the result. Awaits `pace` after each chunk. */
  async check(digest: Digest, blob: StoredBlob, pace?: Pace): Promise<BlobCheck> {
    // A rate-limited check is slow, so waiting readers do not share it.
    if (pace !== undefined) return await this.#begin(digest, blob).finish(blob, pace);
    const { check, leave } = this.#join(digest, blob);
    return await check.finish(blob).finally(leave);
  }

  /**
   * Wraps `blob` so that it is hashed while it is read, so it has no zero-copy `sendTo`. If it is invalid, `onFailed`
   * is called once, and reads throw its error. A hash that a read has begun to finish goes on after `close`, so a
   * corrupt file is found by its ranges too, and a client that timed out finds the blob verified when it retries.
   */
  checkWhileRead(digest: Digest, blob: StoredBlob, onFailed: (result: BlobCheck) => Promise<never>): StoredBlob {
    const { check, leave } = this.#join(digest, blob);
    let validating: Promise<void> | undefined;
    let isReadByCheck = false;
    const validate = async (pace?: Pace): Promise<void> => {
      isReadByCheck = !check.isFinishing;
      const result = await check.finish(blob, pace);
      if (result !== "valid") await onFailed(result);
    };
    const expectValid = async (): Promise<void> => await (validating ??= validate());
    const expectValidInTurns = async (): Promise<void> => await (validating ??= validate(this.#takeTurn));
    const release = async (): Promise<void> => {
      if (isReadByCheck || check.result !== undefined) await validating?.catch(() => undefined);
      leave();
      await blob.close();
    };
    return {
      size: blob.size,
      stamp: blob.stamp,
      read: (span) => readWhileChecking(blob, span, { check, expectValid }),
      readWithSendfile: (span, sendfile) =>
        readWhileChecking(blob, span, { check, expectValid: expectValidInTurns }, sendfile),
      close: async () => (isReadByCheck && check.result === undefined ? this.#linger(release()) : await release()),
    };
  }

  /** Abandons the running checks, and waits until those without a reader have closed their files. */
  async stop(): Promise<void> {
    for (const { check } of this.#inFlight.values()) check.abandon();
    await Promise.all(this.#lingering);
  }

  #linger(releasing: Promise<void>): void {
    // The file was only read, so a failure to close it loses nothing.
    const released: Promise<void> = releasing.catch(() => undefined).then(() => void this.#lingering.delete(released));
    this.#lingering.add(released);
  }

  /** Shares the running check of the blob, or starts one. Checks are reference-counted. */
  #join(digest: Digest, blob: StoredBlob): { readonly check: RunningCheck; readonly leave: () => void } {
    const name = `${digest} ${blob.stamp}`;
    const known = this.#inFlight.get(name);
    const isRunning = known !== undefined && known.check.result === undefined;
    const shared = isRunning ? known : { check: this.#begin(digest, blob), users: 0 };
    this.#inFlight.set(name, shared);
    shared.users += 1;
    let hasLeft = false;
    const leave = (): void => {
      if (!hasLeft) shared.users -= 1;
      hasLeft = true;
      if (shared.users === 0 && this.#inFlight.get(name) === shared) this.#inFlight.delete(name);
    };
    return { check: shared.check, leave };
  }

  #begin(digest: Digest, { size, stamp }: StoredBlob): RunningCheck {
    const onResult = (result: BlobCheck): void => {
      if (result === "valid") this.trust(digest, stamp);
    };
    return new RunningCheck(digest, size, { clock: this.#clock, onResult });
  }
}
