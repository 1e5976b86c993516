/**
 * Finds a bucket that takes the self-test's few bytes but refuses layers: a proxy may limit the size of a body, or a
 * policy forbid multipart uploads. A large sample is written only after a layer could not be stored, and until one
 * succeeds. That runs in the background, because it may take long: as a step of the self-test, it would count as a
 * stall on a slow link, and delay the next test of a bucket that hangs.
 */
import { BlobStoreUnavailableError } from "../../../shared/disk-errors.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { Clock } from "../../ports/clock.ts";
import type { OperationOutcomes } from "../../protocol/outcomes.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import type { StoragePorts } from "../../storage/outcomes/tracked-ports.ts";
import type { Workers } from "../runtime/worker.ts";

/** The least time from the end of one large write to the next. */
const PAUSE_MS = 30_000;

export type LargeWriteTestDeps = {
  /** The raw ports, without outcome tracking. */
  readonly ports: StoragePorts;
  readonly blobs: Pick<Blobs, "selfTests">;
  readonly outcomes: Pick<OperationOutcomes, "requestSelfTest">;
  readonly workers: Pick<Workers, "begin">;
  readonly clock: Clock;
};

export class LargeWriteTest {
  readonly #deps: LargeWriteTestDeps;
  #failure: BlobStoreUnavailableError | undefined;
  #nextAtMs = Number.NEGATIVE_INFINITY;

  constructor(deps: LargeWriteTestDeps) {
    this.#deps = deps;
  }

  /** Call it when a small sample was stored. Starts a large write if one is due. @throws the failure of the last. */
  check(): void {
    const { blobs, outcomes, workers, clock } = this.#deps;
    if (blobs.selfTests.failedPutBytes > 0) {
      if (clock.monotonicMs() >= this.#nextAtMs) workers.begin(async () => await this.#write());
      // Only a self-test calls this method, so ask for another until the write is due.
      else outcomes.requestSelfTest("store-layer");
    }
    if (this.#failure !== undefined) throw this.#failure;
  }

  async #write(): Promise<void> {
    const { ports, blobs, outcomes, clock } = this.#deps;
    const { selfTests } = blobs;
    const blobBytes = selfTests.failedPutBytes;
    selfTests.failedPutBytes = 0;
    this.#nextAtMs = Number.POSITIVE_INFINITY;
    try {
      await selfTests.storeLike({ ...ports, blobStore: ports.blobStore ?? ports.disk }, blobBytes);
      this.#failure = undefined;
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      // A failure of the disk says nothing about the bucket, so the last result stands.
      if (cause instanceof BlobStoreUnavailableError) this.#failure = cause;
      selfTests.noteFailedPut(blobBytes);
      outcomes.requestSelfTest("store-layer");
    } finally {
      this.#nextAtMs = clock.monotonicMs() + PAUSE_MS;
    }
  }
}
