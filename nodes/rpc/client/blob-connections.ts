import { POOL_IDLE_MS, POOL_WARM_MS } from "../../../shared/limits.ts";
import type { Http2Calls } from "./http2-calls.ts";

type Pooled = { readonly calls: Http2Calls; streams: number; idleTimer: NodeJS.Timeout | undefined };

/**
 * Pool of blob connections to one peer, by index. Connection 0 stays open.
 *
 * Any other is replaced once when it has become idle, so that the next pull saves the three round trips of a handshake.
 * Keeping the old one would save them too, but after packet loss TCP leaves slow start early on it.
 */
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
    const pooled = this.#pooled(number);
    clearTimeout(pooled.idleTimer);
    pooled.streams += 1;
    try {
      yield* open(pooled.calls);
    } finally {
      pooled.streams -= 1;
      if (pooled.streams === 0) pooled.idleTimer = setTimeout(() => this.#replace(number), POOL_IDLE_MS).unref();
    }
  }

  #pooled(number: number): Pooled {
    return this.#pool.getOrInsertComputed(number, () => ({ calls: this.#create(), streams: 0, idleTimer: undefined }));
  }

  /**
   * Leaves closed what the peer has closed. A crowded listener does that to keep room for its members, and cannot tell
   * that a connection belongs to a pool until its first read.
   */
  #replace(number: number): void {
    const wasOpen = this.#pool.get(number)?.calls.isOpen === true;
    this.#closePooled(number);
    if (!wasOpen) return;
    const pooled = this.#pooled(number);
    pooled.calls.preconnect();
    pooled.idleTimer = setTimeout(() => this.#closePooled(number), POOL_WARM_MS).unref();
  }

  #closePooled(number: number): void {
    this.#pool.get(number)?.calls.close();
    this.#pool.delete(number);
  }
}
