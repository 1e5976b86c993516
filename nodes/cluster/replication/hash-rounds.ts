import type { Clock } from "../../ports/clock.ts";
import type { Timer, Timers } from "../../ports/timers.ts";
import { alignedMs } from "../runtime/schedule.ts";

/** How often a few followers are told the hash of this node's state while it changes. */
export const HASH_PERIOD_MS = 250;
/** How often while it does not change. */
export const HASH_IDLE_MS = 1_000;
/** How long after a change it still counts as changing: a follower that missed the change hears of it several times. */
const ACTIVE_MS = 5_000;
/** Number of followers that are told at a time. */
const FOLLOWERS_TOLD_MIN = 3;
const FOLLOWERS_TOLD_MAX = 16;
/** Number of periods in which every follower has a turn while the state changes, as far as the maximum allows. */
const ACTIVE_ROUND_PERIODS = 4;

export type HashDue = "at-once" | "with-next-heartbeat";

/**
 * Decides which followers are told the hash next: a few at a time, in turn.
 *
 * While the state changes, this is how a node whose relay has died learns that it misses something. Publishers do not
 * agree on their turns, so when each tells k followers, one node in e^k hears from nobody in a period. With three, that
 * would always be some node of a large cluster; so k grows with the followers. While the state rests, nobody is in a
 * hurry: three are told, by heartbeats that they are sent anyway.
 */
export class HashRounds<Follower> {
  readonly #timers: Timers;
  readonly #clock: Clock;
  readonly #followers: ReadonlySet<Follower>;
  readonly #tell: (follower: Follower, due: HashDue) => void;
  #timer: Timer | undefined;
  #toldAtMs = Number.NEGATIVE_INFINITY;
  #changedAtMs = Number.NEGATIVE_INFINITY;
  #turn = 0;

  constructor(
    timers: Timers,
    clock: Clock,
    followers: ReadonlySet<Follower>,
    tell: (follower: Follower, due: HashDue) => void,
  ) {
    this.#timers = timers;
    this.#clock = clock;
    this.#followers = followers;
    this.#tell = tell;
  }

  begin(): void {
    if (this.#timer === undefined) this.#set();
  }

  /** Tells followers sooner, because what is held has changed. */
  markActive(): void {
    const wasActive = this.#isActive();
    this.#changedAtMs = this.#clock.monotonicMs();
    if (this.#timer === undefined || wasActive) return;
    this.#timer.cancel();
    this.#set();
  }

  end(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #isActive(): boolean {
    return this.#clock.monotonicMs() - this.#changedAtMs < ACTIVE_MS;
  }

  #set(): void {
    const activeMs = Math.ceil(this.#toldAtMs + HASH_PERIOD_MS - this.#clock.monotonicMs());
    const waitMs = this.#isActive() ? activeMs : alignedMs(this.#clock, HASH_IDLE_MS);
    this.#timer = this.#timers.after(waitMs, () => this.#next());
  }

  #next(): void {
    this.#toldAtMs = this.#clock.monotonicMs();
    const followers = [...this.#followers];
    const isActive = this.#isActive();
    const share = isActive ? Math.ceil(followers.length / ACTIVE_ROUND_PERIODS) : 0;
    const count = Math.min(Math.max(FOLLOWERS_TOLD_MIN, share), FOLLOWERS_TOLD_MAX, followers.length);
    for (let told = 0; told < count; told += 1) {
      const follower = followers[(this.#turn + told) % followers.length];
      if (follower !== undefined) this.#tell(follower, isActive ? "at-once" : "with-next-heartbeat");
    }
    this.#turn = (this.#turn + count) % Math.max(1, followers.length);
    this.#set();
  }
}
