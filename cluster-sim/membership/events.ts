type Event = { readonly dueMs: number; readonly act: () => void; next: Event | undefined };

/** Time that one bucket spans. Few events are so close together. */
const BUCKET_MS = 16;
/** Together they span the usual timeouts. A later event is passed over until the round in which it is due. */
const BUCKETS = 256;

/**
 * A queue of timed events, without promises. Of two events due at once, the one added first comes first.
 *
 * It is a calendar queue: a ring of short, sorted lists, one for each stretch of time. Events are never cancelled, and
 * most are due soon; a heap took a seventh of a run. Source: Brown, "Calendar Queues" (CACM 1988).
 */
export class Events {
  readonly #buckets = Array.from<Event | undefined>({ length: BUCKETS });
  #nowMs = 0;

  get nowMs(): number {
    return this.#nowMs;
  }

  at(atMs: number, act: () => void): void {
    const dueMs = Math.max(atMs, this.#nowMs);
    const bucket = stretchOf(dueMs) % BUCKETS;
    let before: Event | undefined;
    let next = this.#buckets[bucket];
    for (; next !== undefined && next.dueMs <= dueMs; next = next.next) before = next;
    if (before === undefined) this.#buckets[bucket] = { dueMs, act, next };
    else before.next = { dueMs, act, next };
  }

  runUntil(endMs: number): void {
    for (let stretch = stretchOf(this.#nowMs); stretch <= stretchOf(endMs); stretch += 1) {
      const bucket = stretch % BUCKETS;
      for (let first = this.#buckets[bucket]; first !== undefined; first = this.#buckets[bucket]) {
        if (stretchOf(first.dueMs) > stretch || first.dueMs > endMs) break;
        this.#buckets[bucket] = first.next;
        this.#nowMs = first.dueMs;
        first.act();
      }
    }
    this.#nowMs = endMs;
  }
}

function stretchOf(atMs: number): number {
  return Math.floor(atMs / BUCKET_MS);
}
