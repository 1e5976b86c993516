/**
 * Decides which transfers use a thread next. Each asks for a slot when its next bytes are ready, moves at most the
 * slot's bytes, and releases it before it waits for its client or for another node.
 *
 * Accounts take turns, so that one with many connections starves no other. All anonymous clients count as one.
 */

export const SLOT_BYTES = 1024 * 1024;
/** A transfer that has waited this long gets a small slot, so that no client or proxy takes it for stalled. */
export const WAIT_MS_MAX = 3_000;
export const SMALL_SLOT_BYTES = 8 * 1024;
const SMALL_SLOTS = 32;
/** Up to this many transfers of an account are served round-robin, so that a few long transfers do not hold up a short one. */
export const ROUND_ROBIN_LENGTH_MAX = 32;

export type Slot = { readonly bytes: number; readonly queuedMs: number; readonly release: () => void };

type Waiter = {
  readonly account: string | undefined;
  readonly rank: number;
  readonly sinceMs: number;
  readonly grant: (slot: Slot) => void;
};

export type SlotQueueDeps = {
  readonly slots: number;
  readonly nowMs: () => number;
  /** Asks for a call of `dispatch` soon. */
  readonly onChange: () => void;
};

export class SlotQueue {
  readonly #deps: SlotQueueDeps;
  /** In the order in which they began to wait. */
  readonly #waiters = new Set<Waiter>();
  /** The same waiters. The account whose turn it is comes first. */
  readonly #byAccount = new Map<Waiter["account"], Set<Waiter>>();
  readonly #free: { large: number; small: number };

  constructor(deps: SlotQueueDeps) {
    this.#deps = deps;
    this.#free = { large: deps.slots, small: SMALL_SLOTS };
  }

  get length(): number {
    return this.#waiters.size;
  }

  /** Whether a transfer has a large slot or waits for one. One that waits for its client does neither. */
  get isBusy(): boolean {
    return this.#waiters.size > 0 || this.#free.large < this.#deps.slots;
  }

  /** Waits for a slot. Of many transfers of an account, the lowest `rank` goes first. @throws the reason of `signal`. */
  async acquire(rank: number, signal: AbortSignal, account?: string): Promise<Slot> {
    signal.throwIfAborted();
    const { promise, resolve, reject } = Promise.withResolvers<Slot>();
    const waiter = { account, rank, sinceMs: this.#deps.nowMs(), grant: resolve };
    const onAbort = (): void => {
      this.#remove(waiter);
      reject(signal.reason);
    };
    signal.addEventListener("abort", onAbort);
    this.#waiters.add(waiter);
    this.#byAccount.getOrInsertComputed(account, () => new Set()).add(waiter);
    this.#deps.onChange();
    try {
      return await promise;
    } finally {
      signal.removeEventListener("abort", onAbort);
    }
  }

  /** Hands out the free slots. */
  dispatch(): void {
    while (this.#free.large > 0) {
      const next = this.#next();
      if (next === undefined) return;
      this.#grant(next, "large");
    }
    const nowMs = this.#deps.nowMs();
    for (const waiter of this.#waiters) {
      if (this.#free.small === 0 || nowMs - waiter.sinceMs < WAIT_MS_MAX) return;
      this.#grant(waiter, "small");
    }
  }

  /** A scan of thousands of waiters takes a hundredth of the time that the slot's bytes take. */
  #next(): Waiter | undefined {
    const [waiters] = this.#byAccount.values();
    if (waiters === undefined) return undefined;
    let [next] = waiters;
    if (next === undefined || waiters.size <= ROUND_ROBIN_LENGTH_MAX) return next;
    for (const waiter of waiters) {
      if (waiter.rank < next.rank) next = waiter;
    }
    return next;
  }

  /** Also ends the turn of the waiter's account. */
  #remove(waiter: Waiter): void {
    const ofAccount = this.#byAccount.get(waiter.account);
    if (!this.#waiters.delete(waiter) || ofAccount === undefined) return;
    ofAccount.delete(waiter);
    this.#byAccount.delete(waiter.account);
    if (ofAccount.size > 0) this.#byAccount.set(waiter.account, ofAccount);
  }

  #grant(waiter: Waiter, size: "large" | "small"): void {
    this.#remove(waiter);
    this.#free[size] -= 1;
    const release = (): void => {
      this.#free[size] += 1;
      if (this.#waiters.size > 0) this.#deps.onChange();
    };
    const queuedMs = this.#deps.nowMs() - waiter.sinceMs;
    waiter.grant({ bytes: size === "large" ? SLOT_BYTES : SMALL_SLOT_BYTES, queuedMs, release });
  }
}
