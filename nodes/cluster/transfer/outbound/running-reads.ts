/** How long to wait for the request for the next *piece* (range). It is sent only once earlier ones arrive. */
export const NEXT_PIECE_MS = 2_000;

type SetTimer = (delayMs: number, callback: () => void) => unknown;
type BlobReads = { readonly reads: Set<symbol>; readonly drain: PromiseWithResolvers<undefined> };

/**
 * Tracks in-flight blob reads on one listener, so that shutdown can drain them. A download split into ranges takes
 * many requests, and would break if shutdown waited only for those in flight.
 */
export class RunningReads {
  readonly #setTimer: SetTimer;
  readonly #byDigest = new Map<string, BlobReads>();

  constructor(setTimer: SetTimer) {
    this.#setTimer = setTimer;
  }

  /** Returns the function that ends the read. After a piece, the blob counts as being read for a little longer. */
  begin(digest: string, isPiece: boolean): () => void {
    const { reads, drain: ended } = this.#byDigest.getOrInsertComputed(digest, () => ({
      reads: new Set(),
      drain: Promise.withResolvers(),
    }));
    const read = Symbol("read");
    reads.add(read);
    const end = (): void => {
      if (!reads.delete(read) || reads.size > 0) return;
      this.#byDigest.delete(digest);
      ended.resolve(undefined);
    };
    return isPiece ? () => void this.#setTimer(NEXT_PIECE_MS, end) : end;
  }

  /** Resolves when all reads of the currently active blobs have finished. */
  async drain(): Promise<void> {
    await Promise.all(this.#byDigest.values().map(async ({ drain: ended }) => await ended.promise));
  }
}
