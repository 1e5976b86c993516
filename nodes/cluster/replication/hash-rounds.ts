import type { Clock } from "../../ports/clock.ts";
import type { Timer, Timers } from "../../ports/timers.ts";
import { alignDelayMs } from "../runtime/schedule.ts";

/** How often a few followers are sent the hash of this node's state while it changes. */
export const HASH_PERIOD_MS = 250;
/** The period while the state is unchanged. */
export const HASH_IDLE_MS = 1_000;
/** How long the short period lasts after a change, so that a follower that missed it gets several hashes. */
const ACTIVE_MS = 5_000;
/** Bounds on the number of followers that get the hash in one period. */
const FANOUT_MIN = 3;
const FANOUT_MAX = 16;
/** While the state changes, every follower gets the hash within this many periods, as far as `FANOUT_MAX` allows. */
const ACTIVE_ROUND_PERIODS = 4;

export type HashDue = "at-once" | "with-next-heartbeat";

/**
 * Decides which followers get the hash of this node's version vector next: a few at a time, round-robin.
 *
 * While the state changes, this is how a node whose relay has died learns that it misses something. Publishers do not
 * coordinate, so when each sends to k followers, one node in e^k hears from nobody in a period. With three, that would
 * always be some node of a large cluster; so k grows with the followers. While the state is idle, three get the hash
 * with their next regular heartbeat.
 */
export class HashRounds<Follower> {
  readonly #timers: Timers;
  readonly #clock: Clock;
  readonly #followers: ReadonlySet<Follower>;
  readonly #sendHash: (follower: Follower, due: HashDue) => void;
  #timer: Timer | undefined;
  #lastRoundMs = Number.NEGATIVE_INFINITY;
  #changedAtMs = Number.NEGATIVE_INFINITY;
  #offset = 0;

  constructor(
    timers: Timers,
    clock: Clock,
    followers: ReadonlySet<Follower>,
    sendHash: (follower: Follower, due: HashDue) => void,
  ) {
    this.#timers = timers;
    this.#clock = clock;
    this.#followers = followers;
    this.#sendHash = sendHash;
  }

  start(): void {
    if (this.#timer === undefined) this.#schedule();
  }

  /** Switches to the short period, because the state has changed. */
  markActive(): void {
    const wasActive = this.#isActive();
    this.#changedAtMs = this.#clock.monotonicMs();
    if (this.#timer === undefined || wasActive) return;
    this.#timer.cancel();
    this.#schedule();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #isActive(): boolean {
    return this.#clock.monotonicMs() - this.#changedAtMs < ACTIVE_MS;
  }

  #schedule(): void {
    const activeMs = Math.ceil(this.#lastRoundMs + HASH_PERIOD_MS - this.#clock.monotonicMs());
    const waitMs = this.#isActive() ? activeMs : alignDelayMs(this.#clock, HASH_IDLE_MS);
    this.#timer = this.#timers.after(waitMs, () => this.#runRound());
  }

  #runRound(): void {
    this.#lastRoundMs = this.#clock.monotonicMs();
    const followers = [...this.#followers];
    const isActive = this.#isActive();
    const activeFanout = isActive ? Math.ceil(followers.length / ACTIVE_ROUND_PERIODS) : 0;
    const count = Math.min(Math.max(FANOUT_MIN, activeFanout), FANOUT_MAX, followers.length);
    for (let index = 0; index < count; index += 1) {
      const follower = followers[(this.#offset + index) % followers.length];
      if (follower !== undefined) this.#sendHash(follower, isActive ? "at-once" : "with-next-heartbeat");
    }
    this.#offset = (this.#offset + count) % Math.max(1, followers.length);
    this.#schedule();
  }
}
