/** Tracks roughly when changes were appended to the log, to measure the age of a subscriber's oldest unread one. */
import type { Clock } from "../../ports/clock.ts";
import type { ChangeLog } from "../../storage/feed/change-log.ts";

const RESOLUTION_MS = 250;
const MARKS_MAX = 4_096;

/** Covers the log positions from the previous mark up to `end`. The first of them was appended at `atMs`. */
type Mark = { readonly atMs: number; end: number };

export class ChangeAges {
  readonly #clock: Clock;
  readonly #position: () => number;
  readonly #marks: Mark[];

  /** `position` returns the subscriber's cursor. Changes from before this process count as appended now. */
  constructor(log: Pick<ChangeLog, "head" | "onAppended">, clock: Clock, position: () => number) {
    this.#clock = clock;
    this.#position = position;
    this.#marks = [{ atMs: clock.monotonicMs(), end: log.head }];
    log.onAppended(() => this.#note(log.head));
  }

  /** Returns 0 when the subscriber has seen every change. */
  oldestMs(): number {
    this.#dropSeen();
    const [oldest] = this.#marks;
    return oldest === undefined ? 0 : this.#clock.monotonicMs() - oldest.atMs;
  }

  #note(end: number): void {
    this.#dropSeen();
    const [atMs, last] = [this.#clock.monotonicMs(), this.#marks.at(-1)];
    if (last !== undefined && (atMs - last.atMs < RESOLUTION_MS || this.#marks.length >= MARKS_MAX)) last.end = end;
    else this.#marks.push({ atMs, end });
  }

  #dropSeen(): void {
    const position = this.#position();
    while (this.#marks[0] !== undefined && this.#marks[0].end <= position) this.#marks.shift();
  }
}
