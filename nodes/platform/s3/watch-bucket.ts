/**
 * Tells whether a bucket is down. Requests cost money, so it probes only after one of the node's own has failed or
 * hangs. Then it goes on until the bucket works, because a node that sends its clients away makes no other requests.
 */
import { InvariantError } from "../../../shared/invariant.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { S3BlobStore } from "./s3-blob-store.ts";

const PROBE_MS_MAX = 3_000;
const PAUSE_MS = 1_000;

export class WatchBucket {
  readonly #bucket: Pick<S3BlobStore, "takeDoubt" | "probe">;
  #outage: string | undefined;
  #probingSinceMs: number | undefined;
  #nextProbeMs = 0;

  constructor(bucket: Pick<S3BlobStore, "takeDoubt" | "probe">) {
    this.#bucket = bucket;
  }

  /** Returns what the probes have found, and begins the next if one is due. To be called periodically. */
  findOutage(): string | undefined {
    const nowMs = performance.now();
    if (this.#probingSinceMs !== undefined) {
      if (nowMs - this.#probingSinceMs > PROBE_MS_MAX) this.#outage ??= "its bucket does not answer";
    } else if (nowMs >= this.#nextProbeMs && (this.#bucket.takeDoubt() || this.#outage !== undefined)) {
      this.#probingSinceMs = nowMs;
      this.#bucket.probe().then(
        () => this.#probed(undefined),
        (cause: unknown) => {
          if (cause instanceof InvariantError) throw cause;
          this.#probed(messageOf(cause));
        },
      );
    }
    return this.#outage;
  }

  #probed(outage: string | undefined): void {
    this.#outage = outage;
    this.#probingSinceMs = undefined;
    this.#nextProbeMs = performance.now() + PAUSE_MS;
  }
}
