/**
 * Measures one source's throughput over all its connections, during unthrottled reads. Nodes send no test traffic, so
 * the rate may be below the link's capacity, and is unknown until a few MiB have crossed it since the start.
 */
import { upperMedianOf } from "../../../../shared/collections/median.ts";

/** This many round trips at the start are not measured, because TCP's slow start says nothing about a link. */
const SLOW_START_ROUND_TRIPS = 10;
const INTERVAL_MS = 1_500;
const INTERVALS_KEPT = 15;
/** How long a measured rate is valid. After that, a source that was slow gets another chance. */
const RATE_TTL_MS = 120_000;
/** A shorter transfer measures the round trip, not the link. */
export const MEASURED_BYTES_MIN = 1024 * 1024;

type Interval = { readonly sinceMs: number; bytes: number };
/** An uninterrupted period of transfer, from its first byte on. */
type BusyPeriod = Interval & { interval: Interval | undefined; rates: readonly number[] };

export class ThroughputMeter {
  #period: BusyPeriod | undefined;
  #current: { readonly bytesPerMs: number; readonly atMs: number } | undefined;
  #typicalBytesPerMs: number | undefined;

  /** The median rate of the latest long transfer, or the rate of a later short one that was faster. */
  get typicalBytesPerMs(): number | undefined {
    return this.#typicalBytesPerMs;
  }

  /** The rate of the latest interval, unless that is stale. */
  currentBytesPerMs(nowMs: number): number | undefined {
    return nowMs - (this.#current?.atMs ?? 0) < RATE_TTL_MS ? this.#current?.bytesPerMs : undefined;
  }

  add(bytes: number, nowMs: number, roundTripMs: number): void {
    this.#period ??= { sinceMs: nowMs, bytes: 0, interval: undefined, rates: [] };
    const period = this.#period;
    const { interval } = period;
    period.bytes += bytes;
    if (nowMs - period.sinceMs < SLOW_START_ROUND_TRIPS * roundTripMs) return;
    if (interval !== undefined) {
      interval.bytes += bytes;
      if (nowMs - interval.sinceMs < INTERVAL_MS) return;
      this.#current = { bytesPerMs: interval.bytes / (nowMs - interval.sinceMs), atMs: nowMs };
      period.rates = [...period.rates, this.#current.bytesPerMs].slice(-INTERVALS_KEPT);
      this.#typicalBytesPerMs = upperMedianOf(period.rates);
    }
    period.interval = { sinceMs: nowMs, bytes: 0 };
  }

  pause(nowMs: number): void {
    const period = this.#period;
    this.#period = undefined;
    if (period === undefined || period.bytes < MEASURED_BYTES_MIN || nowMs === period.sinceMs) return;
    // The mean includes slow start, so it is a lower bound.
    const mean = period.bytes / (nowMs - period.sinceMs);
    this.#typicalBytesPerMs = Math.max(this.#typicalBytesPerMs ?? 0, mean);
    if (mean > (this.#current?.bytesPerMs ?? mean)) this.#current = { bytesPerMs: mean, atMs: nowMs };
  }
}
