/** A worker that periodically scans one table, and removes the rows older than a configured age. */
import type { AgeClock } from "../../storage/expiry/age-clock.ts";
import type { Age } from "../../storage/expiry/expire-histories.ts";
import { type ExpiryPass, putPass, readPass } from "../../storage/expiry/expiry-pass.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { type SyncBarrierDeps, syncBarrier } from "../replication/sync-barrier.ts";
import { pause } from "../runtime/deadline.ts";
import type { Progress, Workers } from "../runtime/worker.ts";

const PASSES_PER_TTL = 8;
const PERIOD_MS_MAX = 24 * 60 * 60 * 1000;
const BARRIER_TIMEOUT_MS = 10_000;
const BARRIER_RETRY_MS = 30_000;
/** The delay before the first scan, in which this node connects to the other members. */
const START_DELAY_MS = 10_000;

export type ExpiryDeps = SyncBarrierDeps & {
  readonly metadata: Metadata;
  readonly ageClock: AgeClock;
  readonly workers: Workers;
};

type Table = {
  readonly name: string;
  readonly ageMs: number;
  readonly expirePage: (metadata: Metadata, age: Age, from?: string) => Promise<string | undefined>;
};

export class Expiry {
  readonly #deps: ExpiryDeps;
  readonly #table: Table;
  #pass: ExpiryPass;
  #hasStoredPass: boolean;
  #membersBehind = 0;

  private constructor(deps: ExpiryDeps, table: Table, pass: ExpiryPass, isStored: boolean) {
    this.#deps = deps;
    this.#table = table;
    this.#pass = pass;
    this.#hasStoredPass = isStored;
  }

  static async add(deps: ExpiryDeps, table: Table): Promise<void> {
    const { metadata, timers, workers } = deps;
    const stored = await readPass(metadata.reader.view, table.name);
    const first = { runningMs: 0, next: undefined };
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
    const periodMs = Math.min(PERIOD_MS_MAX, this.#table.ageMs / PASSES_PER_TTL);
    const elapsedMs = this.#deps.ageClock.runningMs() - this.#pass.runningMs;
    // `elapsedMs` is negative if the node's stored total of running time was damaged and restarted from 0.
    return this.#hasStoredPass && elapsedMs >= 0 ? Math.max(0, periodMs - elapsedMs) : 0;
  }

  async #work(signal: AbortSignal): Promise<Progress> {
    const { metadata, ageClock } = this.#deps;
    const { name, ageMs, expirePage } = this.#table;
    if (this.#pass.next === undefined && this.#dueInMs() > 0) return "idle";
    metadata.writeGate.expectNoHold();
    const pass = this.#pass.next === undefined ? await this.#beginPass(signal) : this.#pass;
    if (pass === undefined) return "idle";

    const beforeMs = ageClock.now().cutoffMs(ageMs);
    // Expire nothing until total uptime reaches `ageMs`: a new node with a wrong clock would erase fresh rows.
    const next = pass.runningMs < ageMs ? undefined : await expirePage(metadata, { ageMs, beforeMs }, pass.next);
    await metadata.transact(metadata.self.node, async (transaction) => {
      putPass(transaction, name, { ...pass, next });
      ageClock.saveRunningTime(transaction);
    });
    this.#pass = { ...pass, next };
    this.#hasStoredPass = true;
    return next === undefined ? "idle" : "busy";
  }

  /** Starts a pass only after a sync barrier: a late tag move would land in a history whose later moves expired. */
  async #beginPass(signal: AbortSignal): Promise<ExpiryPass | undefined> {
    this.#membersBehind = (await syncBarrier(this.#deps, BARRIER_TIMEOUT_MS, signal)).length;
    return this.#membersBehind > 0 ? undefined : { runningMs: this.#deps.ageClock.runningMs(), next: undefined };
  }
}
