/** How long to wait for the request for the next *piece* (range). It is sent only once earlier ones arrive. */
export const NEXT_PIECE_MS = 2_000;

type SetTimer = (delayMs: number, callback: () => void) => unknown;
type Running = { readonly reads: Set<symbol>; readonly ended: PromiseWithResolvers<undefined> };

/**
 * The blobs that are being read through one listener, so that a node that stops can let them finish. A download in pieces
 * takes many requests, and would break if the stop waited only for the running ones.
 */
export class RunningReads {
  readonly #setTimer: SetTimer;
  readonly #byDigest = new Map<string, Running>();

  constructor(setTimer: SetTimer) {
    this.#setTimer = setTimer;
  }

  /** Returns the function that ends the read. After a piece, the blob counts as being read for a little longer. */
  begin(digest: string, isPiece: boolean): () => void {
    const { reads, ended } = this.#byDigest.getOrInsertComputed(digest, () => ({
      reads: new Set(),
      ended: Promise.withResolvers(),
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

  /** Resolves when the blobs that are being read now are no longer read. */
  async ended(): Promise<void> {
    await Promise.all(this.#byDigest.values().map(async ({ ended }) => await ended.promise));
  }
}
