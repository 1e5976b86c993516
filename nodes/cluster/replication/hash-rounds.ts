import type { Clock } from "../../ports/clock.ts";
import type { Timer, Timers } from "../../ports/timers.ts";
import { alignDelayMs } from "../runtime/schedule.ts";

/** How often a few replication subscribers are sent the hash of this node's state while it changes. */
export const HASH_PERIOD_MS = 250;
/** The period while the state is unchanged. */
export const HASH_IDLE_MS = 1_000;
/** How long the short period lasts after a change, so that a subscriber that missed it gets several hashes. */
const ACTIVE_MS = 5_000;
/** Bounds on the number of subscribers that get the hash in one period. */
const FANOUT_MIN = 3;
const FANOUT_MAX = 16;
/** While the state changes, each subscriber gets the hash within this many periods, as far as `FANOUT_MAX` allows. */
const ACTIVE_ROUND_PERIODS = 4;

export type HashDue = "at-once" | "with-next-heartbeat";

/**
 * Decides which subscribers get the hash of this node's version vector next: a few at a time, round-robin.
 *
 * While the state changes, this is how a node whose relaying peer has died detects missing ops. Publishers do not
 * coordinate, so when each sends to k subscribers, one node in e^k gets no hash in a period. With three, that would
 * always be some node of a large cluster; so k grows with cluster size. While the state is idle, three get the hash
 * with their next regular heartbeat.
 */
export class HashRounds<Subscriber> {
  readonly #timers: Timers;
  readonly #clock: Clock;
  readonly #subscribers: ReadonlySet<Subscriber>;
  readonly #sendHash: (subscriber: Subscriber, due: HashDue) => void;
  #timer: Timer | undefined;
  #lastRoundMs = Number.NEGATIVE_INFINITY;
  #changedAtMs = Number.NEGATIVE_INFINITY;
  #offset = 0;

  constructor(
    timers: Timers,
    clock: Clock,
    subscribers: ReadonlySet<Subscriber>,
    sendHash: (subscriber: Subscriber, due: HashDue) => void,
  ) {
    this.#timers = timers;
    this.#clock = clock;
    this.#subscribers = subscribers;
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
    const subscribers = [...this.#subscribers];
    const isActive = this.#isActive();
    const activeFanout = isActive ? Math.ceil(subscribers.length / ACTIVE_ROUND_PERIODS) : 0;
    const count = Math.min(Math.max(FANOUT_MIN, activeFanout), FANOUT_MAX, subscribers.length);
    for (let index = 0; index < count; index += 1) {
      const subscriber = subscribers[(this.#offset + index) % subscribers.length];
      if (subscriber !== undefined) this.#sendHash(subscriber, isActive ? "at-once" : "with-next-heartbeat");
    }
    this.#offset = (this.#offset + count) % Math.max(1, subscribers.length);
    this.#schedule();
  }
}
