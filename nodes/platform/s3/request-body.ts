import { Readable } from "node:stream";

/**
 * The body of an upload to the bucket, from chunks that are only valid until the next is asked for. The SDK takes a
 * `Readable` and pipes it. A real one reads ahead and would need a copy of every chunk, and tens of mebibytes of those
 * pile up between two garbage collections. This one asks for a chunk when the connection has taken the last.
 */
export class RequestBody extends Readable {
  readonly #chunks: AsyncIterable<Uint8Array>;
  #onWritten: (isWritten: boolean) => void = () => undefined;

  constructor(chunks: AsyncIterable<Uint8Array>) {
    super();
    this.#chunks = chunks;
    // A request that never gets a connection never calls its write callbacks, so settle the pending write here.
    this.once("close", () => this.#onWritten(false));
  }

  override pipe<Target extends NodeJS.WritableStream>(target: Target): Target {
    this.#writeTo(target).catch((cause: unknown) => {
      this.destroy(cause instanceof Error ? cause : new Error(String(cause)));
    });
    return target;
  }

  /** Stops silently if a write fails, because the HTTP request reports its own connection errors. */
  async #writeTo(target: NodeJS.WritableStream): Promise<void> {
    for await (const chunk of this.#chunks) {
      if (this.destroyed) return;
      const { promise, resolve } = Promise.withResolvers<boolean>();
      this.#onWritten = resolve;
      target.write(chunk, (error) => resolve(error === undefined || error === null));
      if (!(await promise)) return;
    }
    target.end();
  }
}
