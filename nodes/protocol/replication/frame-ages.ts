/**
 * Estimates how long ago the frames of one stream were sent. Each carries the time of its sender's monotonic clock,
 * which is meaningless here without the offset between the two clocks. The least delayed frame gives the best estimate,
 * as in NTP's clock filter (RFC 5905, section 10).
 *
 * A new stream has no baseline: a stall may have delayed all frames so far. Frames are assigned their maximum possible
 * age until one arrives that was sent after the first was received.
 */

/** How long a measured offset is used. It changes when a machine is suspended. */
const OFFSET_TTL_MS = 5 * 60_000;

export class FrameAges {
  readonly #openedMs: number;
  #first: { readonly sentMs: number; readonly arrivedMs: number } | undefined;
  /** This node's clock minus the sender's: the minimum seen since `sinceMs`, and that of the period before. */
  #offset = { sinceMs: 0, ms: Number.POSITIVE_INFINITY, beforeMs: Number.POSITIVE_INFINITY };

  /** `openedMs` is when this node opened the stream. */
  constructor(openedMs: number) {
    this.#openedMs = openedMs;
  }

  /** Returns the age in ms of a frame that arrives now. `latencyMs` is the one-way latency without queueing. */
  onFrame(sentMs: number, latencyMs: number, nowMs: number): number {
    const { sinceMs, ms, beforeMs } = this.#offset;
    const offsetMs = nowMs - sentMs - latencyMs;
    this.#offset =
      nowMs - sinceMs > OFFSET_TTL_MS
        ? { sinceMs: nowMs, ms: offsetMs, beforeMs: ms }
        : { sinceMs, ms: Math.min(ms, offsetMs), beforeMs };

    this.#first ??= { sentMs, arrivedMs: nowMs };
    const earliestMs = this.#openedMs + sentMs - this.#first.sentMs;
    if (earliestMs < this.#first.arrivedMs) return nowMs - earliestMs;
    return nowMs - sentMs - Math.min(this.#offset.ms, this.#offset.beforeMs);
  }
}
