import { Listeners } from "./listeners.ts";

/** The part of the budget that requests leave to new connections, so that these need not wait behind the requests. */
const CONNECTIONS_SHARE = 1 / 32;

/** Returns descriptors to the budget. A second call does nothing. */
export type Release = () => void;

type Waiter = { readonly count: number; readonly grant: (release: Release) => void };

/** Counts the file descriptors that clients cause to be open. Requests wait for theirs, first come, first served. */
export class DescriptorBudget {
  /** Notified when a request begins to wait. */
  readonly onWait = new Listeners();
  readonly #waiters = new Set<Waiter>();
  #max = Number.POSITIVE_INFINITY;
  #used = 0;

  get used(): number {
    return this.#used;
  }

  get isExhausted(): boolean {
    return this.#used >= this.#max;
  }

  get max(): number {
    return this.#max;
  }

  get hasWaiters(): boolean {
    return this.#waiters.size > 0;
  }

  limitTo(max: number): void {
    this.#max = max;
  }

  /** Counts descriptors that are open already, even beyond the limit. */
  take(count: number): Release {
    let held = count;
    this.#used += count;
    return () => {
      this.#used -= held;
      held = 0;
      this.#grantWaiters();
    };
  }

  /** Waits until a request may open `count` descriptors. @throws the signal's reason. */
  async reserve(count: number, signal: AbortSignal): Promise<Release> {
    if (!this.hasWaiters && this.#hasRoomFor(count)) return this.take(count);
    signal.throwIfAborted();
    const { promise, resolve, reject } = Promise.withResolvers<Release>();
    const waiter = { count, grant: resolve };
    const onAbort = (): void => {
      this.#waiters.delete(waiter);
      this.#grantWaiters();
      reject(signal.reason);
    };
    this.#waiters.add(waiter);
    signal.addEventListener("abort", onAbort);
    this.onWait.notify();
    return await promise.finally(() => signal.removeEventListener("abort", onAbort));
  }

  #hasRoomFor(count: number): boolean {
    return this.#used + count <= this.#max * (1 - CONNECTIONS_SHARE);
  }

  #grantWaiters(): void {
    for (const waiter of this.#waiters) {
      if (!this.#hasRoomFor(waiter.count)) return;
      this.#waiters.delete(waiter);
      waiter.grant(this.take(waiter.count));
    }
  }
}
