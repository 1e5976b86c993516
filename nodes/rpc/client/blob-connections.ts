import { POOL_IDLE_MS } from "../../../shared/limits.ts";
import type { Http2Calls } from "./http2-calls.ts";

type Pooled = { readonly calls: Http2Calls; streams: number; idleTimer: NodeJS.Timeout | undefined };

/** Pool of blob connections to one peer, by index. Connection 0 stays open; the others close when idle. */
export class BlobConnections {
  readonly first: Http2Calls;
  readonly #create: () => Http2Calls;
  readonly #pool = new Map<number, Pooled>();
  #isClosed = false;

  constructor(create: () => Http2Calls) {
    this.#create = create;
    this.first = create();
  }

  stream(number: number, open: (calls: Http2Calls) => AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
    return number === 0 ? open(this.first) : this.#streamOnPooled(number, open);
  }

  close(): void {
    this.#isClosed = true;
    this.first.close();
    for (const number of this.#pool.keys()) this.#closePooled(number);
  }

  async *#streamOnPooled(
    number: number,
    open: (calls: Http2Calls) => AsyncIterable<Uint8Array>,
  ): AsyncGenerator<Uint8Array, void> {
    // After `close`, the first connection fails the call without opening a socket.
    if (this.#isClosed) {
      yield* open(this.first);
      return;
    }
    const create = (): Pooled => ({ calls: this.#create(), streams: 0, idleTimer: undefined });
    const pooled = this.#pool.getOrInsertComputed(number, create);
    clearTimeout(pooled.idleTimer);
    pooled.streams += 1;
    try {
      yield* open(pooled.calls);
    } finally {
      pooled.streams -= 1;
      if (pooled.streams === 0) pooled.idleTimer = setTimeout(() => this.#closePooled(number), POOL_IDLE_MS).unref();
    }
  }

  #closePooled(number: number): void {
    this.#pool.get(number)?.calls.close();
    this.#pool.delete(number);
  }
}
