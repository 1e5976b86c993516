/**
 * Tracks up to which time this node holds all ops of each origin. An origin promises, and nodes that pass its ops on
 * repeat, that everything it wrote up to some moment has been sent. Once all of that is durable here, no op from before
 * that moment is missing. An op counts as written when it is acknowledged: one whose sync has failed may turn up at the
 * origin's next start. Source: CockroachDB's closed timestamps.
 *
 * Times are of this node's monotonic clock: a promise arrives as an age, so two wall clocks are never compared.
 */
import type { Origin } from "../../../shared/cluster/identity.ts";

/**
 * Maximum number of promises kept for an origin until its ops are held. Further ones are dropped, so the closed time
 * may be too old, but never too new.
 */
const MARKS_MAX = 64;

/** A promise: once all ops up to number `upto` are held, none from before `atMs` is missing. */
type Mark = { readonly upto: number; readonly atMs: number };

type Closed = {
  /** Promises whose ops are not all held yet, oldest first. */
  readonly marks: Mark[];
  closedAtMs: number;
};

export class ClosedTimes {
  readonly #origins = new Map<Origin, Closed>();

  addPromise(origin: Origin, mark: Mark, heldUpto: number): void {
    let closed = this.#origins.get(origin);
    if (closed === undefined) {
      closed = { marks: [], closedAtMs: Number.NEGATIVE_INFINITY };
      this.#origins.set(origin, closed);
    }
    if (closed.marks.length < MARKS_MAX) closed.marks.push(mark);
    this.onDurable(origin, heldUpto);
  }

  hasPromised(origin: Origin): boolean {
    return this.#origins.has(origin);
  }

  onDurable(origin: Origin, upto: number): void {
    const closed = this.#origins.get(origin);
    while (closed?.marks[0] !== undefined && closed.marks[0].upto <= upto) {
      closed.closedAtMs = Math.max(closed.closedAtMs, closed.marks[0].atMs);
      closed.marks.shift();
    }
  }

  /**
   * Returns an age in ms: every op that `origin` wrote longer ago is held. `undefined` until a first promise is
   * fulfilled.
   */
  agoMs(origin: Origin, nowMs: number): number | undefined {
    const closed = this.#origins.get(origin);
    return closed === undefined || !Number.isFinite(closed.closedAtMs)
      ? undefined
      : Math.max(0, nowMs - closed.closedAtMs);
  }
}
