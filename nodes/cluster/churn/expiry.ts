/**
 * A worker that passes over one table now and then, and removes what has reached an age.
 *
 * A wall clock that jumps ahead would make everything look old. So the time that counts here starts at the last stored
 * change, and follows the wall clock only a little faster than the node runs. It catches up with a reading of the wall
 * clock once the node has run for the age since, because all that was there at the reading has the age by then.
 */
import { CLOCK_EARLIEST_MS } from "../../../shared/limits.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import { type ExpiryPass, lastChangeMs, putPass, readPass } from "../../storage/churn/expiry-pass.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { type SyncBarrierDeps, syncBarrier } from "../replication/sync-barrier.ts";
import { pause } from "../runtime/deadline.ts";
import type { Progress, Workers } from "../runtime/worker.ts";

const CLOCK_RATE_MAX = 9 / 8;
const PASSES_PER_AGE = 8;
const PERIOD_MS_MAX = 24 * 60 * 60 * 1000;
const BARRIER_TIMEOUT_MS = 10_000;
const BARRIER_RETRY_MS = 30_000;
/** Time to find the other members. */
const START_DELAY_MS = 10_000;

export type ExpiryDeps = SyncBarrierDeps &
  Pick<Ports, "clock"> & {
    readonly metadata: Metadata;
    readonly blobs: Pick<Blobs, "pins">;
    readonly workers: Workers;
  };

type Table = {
  readonly name: string;
  readonly ageMs: number;
  readonly expirePage: (metadata: Metadata, beforeMs: number, from?: string) => Promise<string | undefined>;
};

export class Expiry {
  readonly #deps: ExpiryDeps;
  readonly #table: Table;
  #pass: ExpiryPass;
  #isStored: boolean;
  #membersBehind = 0;

  private constructor(deps: ExpiryDeps, table: Table, pass: ExpiryPass, isStored: boolean) {
    this.#deps = deps;
    this.#table = table;
    this.#pass = pass;
    this.#isStored = isStored;
  }

  /** Must precede the writes of this process, whose clock may be wrong. */
  static async add(deps: ExpiryDeps, table: Table): Promise<void> {
    const { metadata, timers, workers } = deps;
    const stored = await readPass(metadata.reader.view, table.name);
    const seen = readClocks(deps);
    const reachedMs = (await lastChangeMs(metadata.reader.view)) ?? seen.wallMs;
    const first = { runningMs: seen.runningMs, reachedMs, seen, next: undefined };
    const expiry = new Expiry(deps, table, stored ?? first, stored !== undefined);
    workers.add({
      name: table.name,
      startDelayMs: START_DELAY_MS,
      work: async (signal) => await expiry.#work(signal),
      waitForWork: async (signal) =>
        await pause(timers, expiry.#membersBehind > 0 ? BARRIER_RETRY_MS : expiry.#dueInMs(), signal),
      backlog: () => expiry.#membersBehind,
    });
  }

  #dueInMs(): number {
    const periodMs = Math.min(PERIOD_MS_MAX, this.#table.ageMs / PASSES_PER_AGE);
    const ranMs = this.#deps.blobs.pins.nowMs() - this.#pass.runningMs;
    // The running time starts over if its row is damaged.
    return this.#isStored && ranMs >= 0 ? Math.max(0, periodMs - ranMs) : 0;
  }

  async #work(signal: AbortSignal): Promise<Progress> {
    const { metadata, blobs, clock } = this.#deps;
    const { name, ageMs, expirePage } = this.#table;
    if (this.#pass.next === undefined && this.#dueInMs() > 0) return "idle";
    metadata.writeGate.expectNone();
    const pass = this.#pass.next === undefined ? await this.#begin(signal) : this.#pass;
    if (pass === undefined) return "idle";

    const beforeMs = Math.min(pass.reachedMs, clock.wallMs()) - ageMs;
    // A new node has only its own clock to go by, and must not erase what it has just been sent.
    const next = pass.runningMs < ageMs ? undefined : await expirePage(metadata, beforeMs, pass.next);
    await metadata.transact(metadata.self.node, async (transaction) => {
      putPass(transaction, name, { ...pass, next });
      blobs.pins.saveTime(transaction);
    });
    this.#pass = { ...pass, next };
    this.#isStored = true;
    return next === undefined ? "idle" : "busy";
  }

  /** Begins none while a member may still send an old move, which would land in a history that lacks the later ones. */
  async #begin(signal: AbortSignal): Promise<ExpiryPass | undefined> {
    this.#membersBehind = (await syncBarrier(this.#deps, BARRIER_TIMEOUT_MS, signal)).length;
    return this.#membersBehind > 0 ? undefined : passAfter(this.#pass, readClocks(this.#deps), this.#table.ageMs);
  }
}

function readClocks({ blobs, clock }: ExpiryDeps): ExpiryPass["seen"] {
  return { runningMs: blobs.pins.nowMs(), wallMs: Math.max(CLOCK_EARLIEST_MS, Math.floor(clock.wallMs())) };
}

function passAfter(last: ExpiryPass, now: ExpiryPass["seen"], ageMs: number): ExpiryPass {
  const { runningMs, wallMs } = now;
  const stepMs = Math.min(wallMs - last.reachedMs, (runningMs - last.runningMs) * CLOCK_RATE_MAX);
  const reachedMs = Math.floor(last.reachedMs + Math.max(0, stepMs));
  const seen = wallMs < last.seen.wallMs || runningMs < last.seen.runningMs ? now : last.seen;
  const sinceSeenMs = runningMs - seen.runningMs;
  if (sinceSeenMs < ageMs) return { runningMs, reachedMs, seen, next: undefined };
  const believedMs = Math.min(wallMs, Math.max(reachedMs, seen.wallMs + sinceSeenMs));
  return { runningMs, reachedMs: believedMs, seen: now, next: undefined };
}
