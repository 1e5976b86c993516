/**
 * Decides whether this node's wall clock is accurate enough to timestamp writes.
 *
 * Timestamps only order concurrent writes, so a wrong clock cannot mask later writes forever. But a node whose
 * clock is ahead wins every conflict, and its images look newer than they are to retention. Each probe carries four
 * timestamps, as in NTP, and shows how far the peer's clock is from this one, give or take half the round trip. The
 * median over all nodes, with 0 for this one, counts as the right time: a minority of wrong clocks does not move it.
 * Two nodes have no median, and neither knows which of them is wrong.
 *
 * A sample is kept as the peer's wall clock minus this node's *monotonic* clock. So when this node's wall clock jumps
 * or is corrected, the next round shows it without asking anybody. A sample also stays good for long, because monotonic
 * clocks drift by parts in a million. Of the last few samples, the one with the shortest round trip counts, unless a
 * later one contradicts it by more than both error bounds: then the peer's clock was set, and only the samples since
 * then count.
 *
 * Refusing writes and accepting them again both take several rounds in a row. Otherwise a clock at the limit would
 * flap, and clients would retry in vain. A node that can compare with too few others keeps its last decision. But if it
 * refuses writes, it also uses the last two samples of nodes that are unreachable. Otherwise it would keep refusing
 * until they are back, although its clock was corrected meanwhile.
 *
 * Sources: RFC 5905, section 10 (clock filter); CockroachDB, which stops a node at 80 % of the bound.
 */
import { unreachable } from "../../shared/invariant.ts";
import { CLOCK_EARLIEST_MS, CLOCK_OFFSET_REFUSED_MS } from "../../shared/limits.ts";
import type { Machine } from "./machine.ts";

/** A clock that is off the median of all by more than this is reported to the operator. */
const CLOCK_OFFSET_WARNED_MS = 250;
/** Successive checks of the clock, one a second, that must agree before writes are refused, or accepted again. */
const CLOCK_ROUNDS = 3;

/** `wallMs` is the wall clock, `nowMs` the monotonic one, both of this node and read together. */
export type ClockWatchInput =
  /** A peer's clock is `offsetMs` ahead of this one, give or take `errorMs`. */
  | {
      readonly kind: "probed";
      readonly peer: string;
      readonly offsetMs: number;
      readonly errorMs: number;
      readonly wallMs: number;
      readonly nowMs: number;
    }
  /** A periodic tick, sent every second. */
  | { readonly kind: "round"; readonly wallMs: number; readonly nowMs: number };

/** Writes are refused from `refuse` until `take` (accept again). `aheadMs` is this clock's lead over the median. */
export type ClockWatchEffect =
  | { readonly kind: "warn"; readonly aheadMs: number }
  | { readonly kind: "refuse"; readonly why: "offset"; readonly aheadMs: number }
  /** The clock was never set: it shows a time before this software was written, as one without a battery does. */
  | { readonly kind: "refuse"; readonly why: "epoch" }
  | { readonly kind: "take" };

/** `clocks` counts the nodes whose clocks show that time, give or take the allowed offset. */
export type ClusterTime = { readonly wallMs: number; readonly clocks: number };

const SAMPLES_KEPT = 4;
const SAMPLE_AGE_MS_MAX = 10 * 60 * 1000;
/** Minimum number of peers to compare with: a median needs three clocks, this node's included. */
const PEERS_MIN = 2;

type Sample = {
  /** The peer's wall clock minus this node's monotonic clock. */
  readonly lead: number;
  readonly errorMs: number;
  readonly atMs: number;
};

/** How far this clock is ahead of a peer's that was sampled at `atMs`. */
type Comparison = { readonly aheadMs: number; readonly atMs: number };

export class ClockWatch implements Machine<ClockWatchInput, ClockWatchEffect> {
  readonly #samples = new Map<string, readonly Sample[]>();
  #isClockUnset = false;
  #isRefusing = false;
  #isWarned = false;
  /** Consecutive rounds that contradict the current decision. */
  #contraryRounds = 0;

  step(input: ClockWatchInput): readonly ClockWatchEffect[] {
    switch (input.kind) {
      case "probed": {
        const { peer, offsetMs, errorMs, wallMs, nowMs } = input;
        const lead = wallMs + offsetMs - nowMs;
        const isSameClock = (sample: Sample): boolean => Math.abs(sample.lead - lead) <= sample.errorMs + errorMs;
        const before = this.#samples.get(peer)?.filter(isSameClock) ?? [];
        this.#samples.set(peer, [...before, { lead, errorMs, atMs: nowMs }].slice(-SAMPLES_KEPT));
        return [];
      }
      case "round":
        return this.#round(input);
      default:
        return unreachable(input);
    }
  }

  /** Returns how far this clock is ahead of the median while writes are refused for it, and else 0. */
  errorMs(wallMs: number, nowMs: number): number {
    return (this.#isRefusing || this.#isClockUnset ? this.#aheadMs(wallMs, nowMs) : undefined) ?? 0;
  }

  /**
   * Returns the median of all clocks, without waiting for rounds. Of two clocks it takes the earlier, because a time
   * that is too late outlasts the correction of its clock.
   */
  clusterTime(wallMs: number, nowMs: number): ClusterTime {
    const leads = [0, ...this.#aheadOfOthers(wallMs, nowMs, SAMPLE_AGE_MS_MAX).map(({ aheadMs }) => aheadMs)];
    const aheadMs = leads.length > PEERS_MIN ? medianOf(leads) : Math.max(...leads);
    const clocks = leads.filter((lead) => Math.abs(lead - aheadMs) <= CLOCK_OFFSET_REFUSED_MS).length;
    return { wallMs: wallMs - aheadMs, clocks };
  }

  #round({ wallMs, nowMs }: ClockWatchInput & { readonly kind: "round" }): readonly ClockWatchEffect[] {
    if (wallMs < CLOCK_EARLIEST_MS) {
      const isNew = !this.#isClockUnset;
      this.#isClockUnset = true;
      return isNew ? [{ kind: "refuse", why: "epoch" }] : [];
    }
    // The clock has now been set. The next rounds check its offset as usual.
    if (this.#isClockUnset) {
      this.#isClockUnset = false;
      this.#isRefusing = false;
      return [{ kind: "take" }];
    }
    const aheadMs = this.#aheadMs(wallMs, nowMs);
    if (aheadMs === undefined) return [];

    const isWrong = Math.abs(aheadMs) > CLOCK_OFFSET_REFUSED_MS;
    this.#contraryRounds = isWrong === this.#isRefusing ? 0 : this.#contraryRounds + 1;
    if (this.#contraryRounds >= CLOCK_ROUNDS) {
      this.#contraryRounds = 0;
      this.#isRefusing = isWrong;
      return [isWrong ? { kind: "refuse", why: "offset", aheadMs } : { kind: "take" }];
    }
    const isSuspect = Math.abs(aheadMs) > CLOCK_OFFSET_WARNED_MS;
    const isNew = isSuspect && !this.#isWarned;
    this.#isWarned = isSuspect;
    return isNew ? [{ kind: "warn", aheadMs }] : [];
  }

  /** Returns how far this clock is ahead of the median; `undefined` when there are too few peers to compare with. */
  #aheadMs(wallMs: number, nowMs: number): number | undefined {
    const recent = this.#aheadOfOthers(wallMs, nowMs, SAMPLE_AGE_MS_MAX);
    const others =
      this.#isRefusing && recent.length < PEERS_MIN
        ? this.#aheadOfOthers(wallMs, nowMs, Number.POSITIVE_INFINITY)
            .toSorted((left, right) => right.atMs - left.atMs)
            .slice(0, PEERS_MIN)
        : recent;
    return others.length < PEERS_MIN ? undefined : medianOf([0, ...others.map(({ aheadMs }) => aheadMs)]);
  }

  /** Returns how far this clock is ahead of each peer's, by samples that are no older than `ageMsMax`. */
  #aheadOfOthers(wallMs: number, nowMs: number, ageMsMax: number): readonly Comparison[] {
    const others: Comparison[] = [];
    for (const samples of this.#samples.values()) {
      // A sample that may be off by more than the warning threshold proves nothing.
      const usable = samples.filter(
        ({ errorMs, atMs }) => errorMs <= CLOCK_OFFSET_WARNED_MS && nowMs - atMs <= ageMsMax,
      );
      const [best] = usable.toSorted((left, right) => left.errorMs - right.errorMs);
      if (best !== undefined) others.push({ aheadMs: wallMs - nowMs - best.lead, atMs: best.atMs });
    }
    return others;
  }
}

/**
 * Returns the median; of an even number of values, the middle one nearer to 0, because a node that can't tell who is
 * wrong trusts itself.
 */
function medianOf(values: readonly number[]): number {
  const sorted = values.toSorted((left, right) => left - right);
  const upper = sorted[sorted.length >> 1] ?? 0;
  const lower = sorted[(sorted.length - 1) >> 1] ?? 0;
  return Math.abs(lower) < Math.abs(upper) ? lower : upper;
}
