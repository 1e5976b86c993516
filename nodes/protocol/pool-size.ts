/**
 * Decides how many connections a pool uses.
 *
 * A slow link and a fast one with packet loss look alike to one connection, so only a trial can tell whether more of
 * them help: the pool changes its size, and goes back unless the throughput justifies the change. Doubling would take
 * longer than most pulls, so on a link with a large bandwidth-delay product a trial goes to the maximum at once.
 *
 * Small layers end in TCP's slow start, before any trial. So the pool also grows with the layers that clients wait for.
 * Each gets at least the one connection that a client of the holder itself would open.
 */
import { backoffMs } from "../../shared/backoff.ts";
import { upperMedianOf } from "../../shared/collections/median.ts";

/** With two connections, a range that is slow on one can be retried on the other. */
export const CONNECTIONS_MIN = 2;
/** How many throughput samples form the median: a retransmission makes one too low and the next too high. */
const SAMPLES_KEPT = 5;
/** Length of a trial, not counting handshakes and slow start. A large congestion window takes longer to grow. */
const TRIAL_SAMPLES = { ordinary: 4, longFat: 16 };
/** A trial of fewer connections costs throughput if it fails, so only long transfers make one. */
const SAMPLES_BEFORE_SHRINKING = 75;
/** The larger of two sizes has to be this many times as fast. */
const GAIN_MIN = 1.15;
/** A throughput that is outside these multiples of the last trial's means that the link has changed. */
const STABLE_RATIO = { min: 0.8, max: 1.6 };
/** If throughput falls by this factor, the pool resets: its connections would congest the link, and trials are slow. */
const COLLAPSE_FACTOR = 12;
/** Thresholds of a "long fat" link: one with a large bandwidth-delay product. */
const LONG_FAT = { bytesPerMs: 2_000, bytesPerRoundTrip: 256 * 1024 };
/** What a new connection sends in its first round trip (RFC 6928). */
export const INITIAL_WINDOW_BYTES = 14_600;
const TRIAL_BACKOFF = { firstMs: 15_000, maxMs: 300_000 };

/** Throughput over about two round trips during which the pool was saturated. */
export type PoolSample = {
  readonly nowMs: number;
  readonly roundTripMs: number;
  /** Indexed by connection number. */
  readonly bytesPerMs: readonly number[];
};

/** `size` and `bytesPerMs` are from before the trial. A trial spans several transfers if they are short. */
type Trial = {
  readonly size: number;
  bytesPerMs: number;
  bestBytesPerMs: number;
  lastOldBytesPerMs: number;
  samplesLeft: number;
};

export class PoolSize {
  readonly #max: number;
  #size: number;
  #trial: Trial | undefined;
  /** Samples since the pool last changed its size or was idle, and the throughputs of the latest. */
  #samples = 0;
  #latest: readonly number[] = [];
  #settledBytesPerMs = 0;
  #peakBytesPerMs = 0;
  #failedTrials = 0;
  #nextGrowMs = Number.NEGATIVE_INFINITY;

  constructor(max: number) {
    this.#max = max;
    this.#size = Math.min(CONNECTIONS_MIN, max);
  }

  get current(): number {
    return this.#size;
  }

  /** The size is kept for the next transfer, whose connections will be in slow start again. */
  onIdle(): void {
    this.#resize(this.#size);
  }

  /** Grows only as far as the link has been seen to carry the first bursts, or the handshakes would congest it. */
  onClientsWaiting(connectionsWanted: number, roundTripMs: number): void {
    const burstsCarried = Math.floor((this.#peakBytesPerMs * roundTripMs) / INITIAL_WINDOW_BYTES);
    const size = Math.min(connectionsWanted, this.#max, burstsCarried);
    if (size <= this.#size) return;
    this.#trial = undefined;
    this.#resize(size);
  }

  onSample(sample: PoolSample): void {
    this.#samples += 1;
    this.#latest = [...this.#latest, sum(sample.bytesPerMs)].slice(-SAMPLES_KEPT);
    const median = upperMedianOf(this.#latest);
    this.#peakBytesPerMs = Math.max(this.#peakBytesPerMs, median);
    const isCollapsed =
      this.#samples >= SAMPLES_KEPT && COLLAPSE_FACTOR * Math.max(...this.#latest) < this.#peakBytesPerMs;
    if (isCollapsed) this.reset();
    else if (this.#trial === undefined) this.#considerTrial(sample, median);
    else this.#evaluateTrial(this.#trial, sample, median);
  }

  #considerTrial({ nowMs, roundTripMs, bytesPerMs }: PoolSample, median: number): void {
    const isSteady = this.#samples >= SAMPLES_KEPT;
    const latest = isSteady ? median : sum(bytesPerMs);
    const isLongFat = latest >= LONG_FAT.bytesPerMs && latest * roundTripMs >= LONG_FAT.bytesPerRoundTrip;
    const hasChanged =
      median < STABLE_RATIO.min * this.#settledBytesPerMs || median > STABLE_RATIO.max * this.#settledBytesPerMs;
    const mayGrow = nowMs >= this.#nextGrowMs ? isSteady || isLongFat : isSteady && hasChanged;
    if (mayGrow && this.#size < this.#max) this.#beginTrial(isLongFat ? this.#max : 2 * this.#size, median, isLongFat);
    else if (this.#samples >= SAMPLES_BEFORE_SHRINKING) this.#shrink(median);
  }

  #evaluateTrial(trial: Trial, { nowMs, bytesPerMs }: PoolSample, median: number): void {
    const hasGrown = this.#size > trial.size;
    // The old connections may have been in slow start. Their gain must not be credited to the new ones.
    const oldBytesPerMs = sum(bytesPerMs.slice(0, trial.size));
    // A single sample may be the burst after a retransmission.
    if (hasGrown) trial.bytesPerMs = Math.max(trial.bytesPerMs, Math.min(oldBytesPerMs, trial.lastOldBytesPerMs));
    trial.lastOldBytesPerMs = oldBytesPerMs;
    if (this.#samples < SAMPLES_KEPT) return;
    trial.bestBytesPerMs = Math.max(trial.bestBytesPerMs, median);
    trial.samplesLeft -= 1;
    if (trial.samplesLeft > 0) return;

    const isKept = hasGrown
      ? trial.bestBytesPerMs >= GAIN_MIN * trial.bytesPerMs
      : GAIN_MIN * median > trial.bytesPerMs;
    this.#trial = undefined;
    this.#settledBytesPerMs = isKept || hasGrown ? median : trial.bytesPerMs;
    if (hasGrown) this.#failedTrials = isKept ? 0 : this.#failedTrials + 1;
    this.#nextGrowMs = hasGrown && isKept ? nowMs : nowMs + backoffMs(TRIAL_BACKOFF, Math.max(1, this.#failedTrials));
    if (!isKept) this.#resize(trial.size);
    // Compares with the throughput before the first shrink, or small losses would add up.
    else if (!hasGrown) this.#shrink(trial.bytesPerMs);
  }

  reset(): void {
    this.#trial = undefined;
    this.#peakBytesPerMs = 0;
    this.#nextGrowMs = Number.NEGATIVE_INFINITY;
    this.#resize(Math.min(CONNECTIONS_MIN, this.#max));
  }

  #shrink(bytesPerMs: number): void {
    if (this.#size > CONNECTIONS_MIN) this.#beginTrial(Math.ceil(this.#size / 2), bytesPerMs);
  }

  #beginTrial(size: number, bytesPerMs: number, isLongFat = false): void {
    const samplesLeft = isLongFat ? TRIAL_SAMPLES.longFat : TRIAL_SAMPLES.ordinary;
    this.#trial = {
      size: this.#size,
      bytesPerMs,
      bestBytesPerMs: 0,
      lastOldBytesPerMs: Number.POSITIVE_INFINITY,
      samplesLeft,
    };
    this.#resize(Math.min(size, this.#max));
  }

  #resize(size: number): void {
    this.#size = size;
    this.#samples = 0;
    this.#latest = [];
  }
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
