/**
 * Tracks each origin's watermark: the time before which all of its ops are durable on this node.
 *
 * An origin announces, and relays repeat, that it has sent every op that it wrote before some time. That watermark is
 * *pending* until those ops are durable here. An op counts as written when it is acknowledged: one whose fsync has
 * failed may reappear at the origin's next start. Source: CockroachDB's closed timestamps.
 *
 * Times use this node's monotonic clock: a watermark arrives as an age, so two wall clocks are never compared.
 */
import type { Origin } from "../../../shared/cluster/identity.ts";

/** Limit on pending watermarks per origin. Dropping further ones makes the watermark too old, never too new. */
const PENDING_MAX = 64;

/** Once all ops up to sequence number `upto` are durable here, no op written before `atMs` is missing. */
type Watermark = { readonly upto: number; readonly atMs: number };

type OriginState = {
  /** Watermarks whose ops are not all durable yet, oldest first. */
  readonly pending: Watermark[];
  reachedMs: number;
};

export class Watermarks {
  readonly #origins = new Map<Origin, OriginState>();

  add(origin: Origin, watermark: Watermark, heldUpto: number): void {
    let state = this.#origins.get(origin);
    if (state === undefined) {
      state = { pending: [], reachedMs: Number.NEGATIVE_INFINITY };
      this.#origins.set(origin, state);
    }
    if (state.pending.length < PENDING_MAX) state.pending.push(watermark);
    this.onDurable(origin, heldUpto);
  }

  has(origin: Origin): boolean {
    return this.#origins.has(origin);
  }

  onDurable(origin: Origin, upto: number): void {
    const state = this.#origins.get(origin);
    while (state?.pending[0] !== undefined && state.pending[0].upto <= upto) {
      state.reachedMs = Math.max(state.reachedMs, state.pending[0].atMs);
      state.pending.shift();
    }
  }

  /** Returns the age of the origin's watermark in ms; `undefined` while its first watermark is still pending. */
  agoMs(origin: Origin, nowMs: number): number | undefined {
    const state = this.#origins.get(origin);
    return state === undefined || !Number.isFinite(state.reachedMs) ? undefined : Math.max(0, nowMs - state.reachedMs);
  }
}
