import type { Clock } from "../../nodes/ports/clock.ts";
import type { World } from "../world.ts";

/** When every world begins: 2026-01-01T00:00:00Z. */
const BEGINNING_MS = 1_767_225_600_000;

/** A clock that alternates: ahead by `byMs` for `everyMs`, then behind by as much for as long. */
export type Strobe = { readonly byMs: number; readonly everyMs: number };

/** One node's clock. The wall clock may be wrong, and may be set; the monotonic clock is the world's. */
export class SimClock implements Clock {
  readonly #world: World;
  #aheadMs: number;
  #ppm = 0;
  #driftsSinceMs = 0;
  #strobe: Strobe | undefined;
  #latestMs = 0;
  #setBackMs = 0;
  #elapsedMs = 0;
  /** How far the wall clock was ahead each time before it was set or changed its pace. */
  readonly formerAheadMs = new Set<number>();

  constructor(world: World, aheadMs = 0) {
    this.#world = world;
    this.#aheadMs = aheadMs;
  }

  readonly wallMs = (): number => {
    const wallMs = Math.floor(BEGINNING_MS + this.#world.nowMs + this.aheadMs());
    this.#latestMs = Math.max(this.#latestMs, wallMs);
    this.#setBackMs = Math.max(this.#setBackMs, this.#latestMs - wallMs);
    return wallMs;
  };

  /** Latest wall-clock time that the clock has shown. */
  get latestMs(): number {
    return this.#latestMs;
  }

  /** The furthest that the clock has been behind a time that it had shown. */
  get setBackMs(): number {
    return this.#setBackMs;
  }

  readonly monotonicMs = (): number => this.#world.nowMs + this.#elapsedMs;

  /** How far the wall clock is ahead; negative when it is behind. */
  aheadMs(): number {
    const { nowMs } = this.#world;
    const driftMs = ((nowMs - this.#driftsSinceMs) * this.#ppm) / 1e6;
    return this.#aheadMs + driftMs + strobeMs(this.#strobe, nowMs);
  }

  /** Makes the wall clock run `ppm` millionths too fast. With 0 it runs right, but keeps the error that it has. */
  drift(ppm: number): void {
    this.formerAheadMs.add(this.aheadMs());
    const { nowMs } = this.#world;
    this.#aheadMs += ((nowMs - this.#driftsSinceMs) * this.#ppm) / 1e6;
    this.#driftsSinceMs = nowMs;
    this.#ppm = ppm;
  }

  /** Makes the wall clock alternate between ahead and behind; `undefined` ends that. */
  strobe(strobe: Strobe | undefined): void {
    this.#strobe = strobe;
  }

  /** Sets the wall clock `byMs` forward, or back when it is negative. */
  shift(byMs: number): void {
    this.formerAheadMs.add(this.aheadMs());
    this.#aheadMs += byMs;
  }

  /** Lets `forMs` pass on both clocks at no cost, as if the node had run and done nothing. No timer fires. */
  elapse(forMs: number): void {
    this.shift(forMs);
    this.#elapsedMs += forMs;
  }
}

function strobeMs(strobe: Strobe | undefined, nowMs: number): number {
  if (strobe === undefined) return 0;
  return Math.floor(nowMs / strobe.everyMs) % 2 === 0 ? strobe.byMs : -strobe.byMs;
}
