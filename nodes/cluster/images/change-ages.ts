/** Tracks roughly when changes were appended to the log, to measure the age of a subscriber's oldest unread one. */
import type { Clock } from "../../ports/clock.ts";
import type { ChangeLog } from "../../storage/feed/change-log.ts";

const RESOLUTION_MS = 250;
const SEGMENTS_MAX = 4_096;

/** The log positions from the previous segment up to `end`. The first of them was appended at `atMs`. */
type LogSegment = { readonly atMs: number; end: number };

export class ChangeAges {
  readonly #clock: Clock;
  readonly #position: () => number;
  readonly #segments: LogSegment[];

  /** `position` returns the subscriber's cursor. Changes from before this process count as appended now. */
  constructor(log: Pick<ChangeLog, "head" | "onAppended">, clock: Clock, position: () => number) {
    this.#clock = clock;
    this.#position = position;
    this.#segments = [{ atMs: clock.monotonicMs(), end: log.head }];
    log.onAppended(() => this.#recordAppend(log.head));
  }

  /** Returns 0 when the subscriber has seen every change. */
  oldestMs(): number {
    this.#dropReadSegments();
    const [oldest] = this.#segments;
    return oldest === undefined ? 0 : this.#clock.monotonicMs() - oldest.atMs;
  }

  #recordAppend(end: number): void {
    this.#dropReadSegments();
    const [atMs, last] = [this.#clock.monotonicMs(), this.#segments.at(-1)];
    if (last !== undefined && (atMs - last.atMs < RESOLUTION_MS || this.#segments.length >= SEGMENTS_MAX)) {
      last.end = end;
    } else this.#segments.push({ atMs, end });
  }

  #dropReadSegments(): void {
    const position = this.#position();
    while (this.#segments[0] !== undefined && this.#segments[0].end <= position) this.#segments.shift();
  }
}
