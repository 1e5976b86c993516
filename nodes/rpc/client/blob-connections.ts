import { POOL_IDLE_MS } from "../../../shared/limits.ts";
import type { Http2Calls } from "./http2-calls.ts";

type Extra = { readonly calls: Http2Calls; streams: number; idleTimer: NodeJS.Timeout | undefined };

/** The numbered connections for blobs to one peer. The first stays open; the others close when they are idle. */
export class BlobConnections {
  readonly first: Http2Calls;
  readonly #create: () => Http2Calls;
  readonly #extras = new Map<number, Extra>();
  #isClosed = false;

  constructor(create: () => Http2Calls) {
    this.#create = create;
    this.first = create();
  }

  stream(number: number, open: (calls: Http2Calls) => AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
    return number === 0 ? open(this.first) : this.#streamOnExtra(number, open);
  }

  close(): void {
    this.#isClosed = true;
    this.first.close();
    for (const number of this.#extras.keys()) this.#closeExtra(number);
  }

  async *#streamOnExtra(
    number: number,
    open: (calls: Http2Calls) => AsyncIterable<Uint8Array>,
  ): AsyncGenerator<Uint8Array, void> {
    // After `close`, the first connection fails the call without opening a socket.
    if (this.#isClosed) {
      yield* open(this.first);
      return;
    }
    const create = (): Extra => ({ calls: this.#create(), streams: 0, idleTimer: undefined });
    const extra = this.#extras.getOrInsertComputed(number, create);
    clearTimeout(extra.idleTimer);
    extra.streams += 1;
    try {
      yield* open(extra.calls);
    } finally {
      extra.streams -= 1;
      if (extra.streams === 0) extra.idleTimer = setTimeout(() => this.#closeExtra(number), POOL_IDLE_MS).unref();
    }
  }

  #closeExtra(number: number): void {
    this.#extras.get(number)?.calls.close();
    this.#extras.delete(number);
  }
}
