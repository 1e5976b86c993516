/**
 * This node's watermark, or *closed timestamp*: its *promise* to peers that every future op has a later timestamp. Its
 * age tells readers at other nodes how old an answer can be. It holds even after a crash, and even if the clock is set
 * back then. That is why the store holds a *ceiling*, a little ahead of the clock: no promise goes beyond what is
 * durable, and after a start all ops are stamped later than the ceiling that was found.
 *
 * The ceiling is raised at most once a second, and only on demand: an idle node without peers writes nothing.
 * Between two raises the promise may stall for half a second, which shows as that much staleness. A ceiling further
 * ahead would cost fewer writes, but after a crash the node's ops would be further ahead of its clock than the allowed
 * skew (`CLOCK_AHEAD_MS_MAX`). While the disk accepts no writes, the promise stalls; `Metadata.closedAgoMs` keeps that
 * from making all other nodes stale.
 *
 * Source: CockroachDB's persisted upper bound of its hybrid logical clock.
 */
import { type Hlc, hlcAt } from "../../../shared/crdt/hlc.ts";
import { CLOCK_AHEAD_MS_MAX } from "../../../shared/limits.ts";

const RAISE_PERIOD_MS = 1_000;

export function ceilingAt(wallMs: number): Hlc {
  return hlcAt(wallMs + CLOCK_AHEAD_MS_MAX);
}

export class ClosedTimestamp {
  #promised: Hlc;
  #ceiling: Hlc;
  #raisedAtMs = Number.NEGATIVE_INFINITY;
  #isStuck = false;

  /** `promised` bounds the watermark that an earlier process may have published; `ceiling` is already durable. */
  constructor(promised: Hlc, ceiling: Hlc) {
    this.#promised = promised;
    this.#ceiling = ceiling;
  }

  /** Every op must be stamped later than this. */
  get promised(): Hlc {
    return this.#promised;
  }

  /** Whether the last ceiling could not be written. */
  get isStuck(): boolean {
    return this.#isStuck;
  }

  /** Advances the promise to `closed`, capped at what survives a crash. `latest` is the timestamp of a durable op. */
  promise(closed: Hlc, latest: Hlc): Hlc {
    const bound = this.#ceiling > latest ? this.#ceiling : latest;
    const promised = closed < bound ? closed : bound;
    if (promised > this.#promised) this.#promised = promised;
    return this.#promised;
  }

  /** Returns the ceiling that has to be made durable next; `undefined` while none is due. */
  nextCeiling(wallMs: number, monotonicMs: number): Hlc | undefined {
    const ceiling = ceilingAt(wallMs);
    if (monotonicMs < this.#raisedAtMs + RAISE_PERIOD_MS || ceiling <= this.#ceiling) return undefined;
    this.#raisedAtMs = monotonicMs;
    return ceiling;
  }

  /** Must be called when `ceiling` is durable. */
  confirmRaise(ceiling: Hlc): void {
    if (ceiling > this.#ceiling) this.#ceiling = ceiling;
    this.#isStuck = false;
  }

  /** Must be called when a ceiling could not be written. */
  markStuck(): void {
    this.#isStuck = true;
  }
}
