/**
 * The clock for all age-based expiry. It keeps the *running time*: the cumulative uptime of this data directory in ms,
 * which is saved with every row that refers to it, and can only lag real time. Pins, grace periods and the trash use it.
 * It also records jumps of the wall clock, which `protocol/ages.ts` needs to compute the age of wall-clock timestamps.
 */
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { ByteReader, ByteWriter } from "../../../shared/encoding/bytes.ts";
import type { Clock } from "../../ports/clock.ts";
import { Ages, type ClockReading, type Jump, jumpsAfter } from "../../protocol/ages.ts";
import type { Metadata } from "../metadata/metadata.ts";
import { readState, writeIfPossible } from "../metadata/saved-state.ts";
import { unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import { decodeHlc, decodeNumber, encodeNumber } from "../schema/rows.ts";
import type { Transaction } from "../writer/transaction.ts";

/** Save interval. After a crash, unsaved running time looks like a wall-clock jump. */
export const AGE_CLOCK_SAVE_MS = 10 * 60_000;
/** The two clocks are not read at the same instant. Smaller drifts accumulate until they reach this. */
const JUMP_MS_MIN = 1_000;

type AgeClockDeps = {
  readonly metadata: Pick<Metadata, "self" | "reader" | "transact" | "rowSource">;
  readonly clock: Clock;
};

export class AgeClock {
  readonly #deps: AgeClockDeps;
  #runningOffsetMs: number;
  /** The reading against which the next jump is measured. */
  #last: ClockReading;
  #jumps: readonly Jump[] = [];
  #setBackMs = 0;

  constructor(deps: AgeClockDeps) {
    this.#deps = deps;
    this.#runningOffsetMs = -deps.clock.monotonicMs();
    this.#last = this.#read();
  }

  /** Loads the saved state. Must run before this process writes anything, because its wall clock may be wrong. */
  async recover(): Promise<void> {
    const { view } = this.#deps.metadata.reader;
    // A timestamp written while the clock is behind looks old after the correction, so every write checks for a jump.
    this.#deps.metadata.rowSource().onWritten(() => void this.#observe());
    // If the row is damaged, restarting from zero is safe: pins and grace periods only last longer.
    const running = await unlessDamaged(view.get(keys.RUNNING_TIME));
    if (running !== undefined) this.#runningOffsetMs += decodeNumber(running);

    const row = await unlessDamaged(view.get(keys.CLOCK_JUMPS));
    if (row !== undefined) {
      const reader = new ByteReader(row);
      this.#last = { wallMs: reader.readVarint(), runningMs: reader.readVarint() };
      this.#jumps = Array.from({ length: reader.readVarint() }, () => ({
        fromMs: reader.readVarint(),
        byMs: reader.readVarint(),
        atMs: reader.readVarint(),
      }));
      this.#observe();
      return;
    }
    // The directory is new, restored, or from an older release. Its last activity serves as the previous reading.
    const changed = await unlessDamaged(view.get(keys.CLOCK));
    const collectedMs = (await readState(this.#deps.metadata, "collection"))?.atMs ?? 0;
    const reading = this.#read();
    this.#last = reading;
    const sinceMs =
      reading.wallMs - Math.floor(Math.max(collectedMs, changed === undefined ? 0 : wallMsOf(decodeHlc(changed))));
    this.#jumps = jumpsAfter([], sinceMs, reading);
    await this.save();
  }

  runningMs(): number {
    return Math.floor(this.#deps.clock.monotonicMs() + this.#runningOffsetMs);
  }

  now(): Ages {
    return new Ages(this.#observe(), this.#jumps);
  }

  /** Returns the wall-clock time and checks for a jump, for a timestamp that is not stored at once. */
  stampMs(): number {
    return this.#observe().wallMs;
  }

  /** Returns how far the wall clock has gone back since the reading that this process began with, beyond undoing jumps ahead. */
  setBackMs(): number {
    this.#observe();
    return this.#setBackMs;
  }

  saveRunningTime(transaction: Transaction): void {
    transaction.putLocal(keys.RUNNING_TIME, encodeNumber(this.runningMs()));
  }

  /** Saves the clock state. An unsaved jump is detected again at the next start, which only delays expiry. */
  saveIn(transaction: Transaction): void {
    this.#observe();
    const row = new ByteWriter().writeVarint(this.#last.wallMs).writeVarint(this.#last.runningMs);
    row.writeVarint(this.#jumps.length);
    for (const { fromMs, byMs, atMs } of this.#jumps) row.writeVarint(fromMs).writeVarint(byMs).writeVarint(atMs);
    transaction.putLocal(keys.CLOCK_JUMPS, row.finish());
    this.saveRunningTime(transaction);
  }

  async save(): Promise<void> {
    await writeIfPossible(this.#deps.metadata, async (transaction) => this.saveIn(transaction));
  }

  #observe(): ClockReading {
    const reading = this.#read();
    const driftMs = reading.wallMs - this.#last.wallMs - (reading.runningMs - this.#last.runningMs);
    if (Math.abs(driftMs) >= JUMP_MS_MIN) {
      const gainedMs = this.#jumps.reduce((sum, { fromMs, byMs }) => (fromMs > 0 ? sum + byMs : sum), 0);
      const lostMs = driftMs < 0 ? Math.max(0, -driftMs - gainedMs) : -driftMs;
      this.#setBackMs = Math.max(0, this.#setBackMs + lostMs);
      this.#jumps = jumpsAfter(this.#jumps, driftMs, reading);
      this.#last = reading;
    }
    return reading;
  }

  #read(): ClockReading {
    return { wallMs: Math.max(0, Math.floor(this.#deps.clock.wallMs())), runningMs: this.runningMs() };
  }
}
