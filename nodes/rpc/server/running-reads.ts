/** The request for the next piece comes when earlier ones have arrived, which on a thin link takes a while. */
const NEXT_PIECE_MS = 2_000;

type Running = { reads: number; readonly ended: PromiseWithResolvers<undefined> };

/** The blobs that peers are reading, so that a node that stops can let them finish. */
export class RunningReads {
  readonly #byDigest = new Map<string, Running>();

  /** `signal` aborts at the end of the call. After a piece, the blob counts as being read for a little longer. */
  add(digest: string, isPiece: boolean, signal: AbortSignal): void {
    const running = this.#byDigest.getOrInsertComputed(digest, () => ({ reads: 0, ended: Promise.withResolvers() }));
    running.reads += 1;
    const end = (): void => {
      running.reads -= 1;
      if (running.reads > 0) return;
      this.#byDigest.delete(digest);
      running.ended.resolve(undefined);
    };
    const endLater = (): void => void setTimeout(end, NEXT_PIECE_MS).unref();
    signal.addEventListener("abort", isPiece ? endLater : end, { once: true });
  }

  /** Resolves when the blobs that are being read now are no longer read. */
  async ended(): Promise<void> {
    await Promise.all(this.#byDigest.values().map(async ({ ended }) => await ended.promise));
  }
}
