/**
 * Runs this node's garbage collection and evictions, on a schedule and on request. Each node decides about its own disk
 * only, and writes nothing that is replicated. See docs/garbage-collection.md.
 */

import type { GcAction, GcCycle, GcReport, GcState, GcWhy } from "../../../shared/api/gc.ts";
import { NO_LABELS } from "../../../shared/api/metrics.ts";
import type { PurgeAnswer, PurgeStep } from "../../../shared/cluster/purge-step.ts";
import { OneAtATime } from "../../../shared/collections/one-at-a-time.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { Sweep, type SweepDeps } from "../../storage/gc/sweep.ts";
import { Notifier } from "../runtime/notifier.ts";
import { Tasks } from "../runtime/tasks.ts";
import { collectionState, passBarrier, removalState, waiting } from "./barrier.ts";
import { CycleTally } from "./cycle-tally.ts";
import { Evictor } from "./evictor.ts";
import { explain } from "./explain.ts";
import { type GcDeps, tableScanOf } from "./gc-deps.ts";
import { PurgeSteps } from "./purge-steps.ts";
import type { SurplusCopy } from "./surplus.ts";

/** A node that is restarted often must still collect. */
const FIRST_CYCLE_MS_MAX = 5 * 60_000;
const EVICTION_CHECK_MS = 2_000;
/** Evictions between cycles rest this many times as long as they took. */
const EVICTION_REST_FACTOR = 4;

type Outcome = GcState & Pick<GcReport, "cycle" | "retention">;

export class Collector {
  readonly #deps: GcDeps;
  readonly #evictor: Evictor;
  readonly #purgeSteps: PurgeSteps;
  readonly #passes = new OneAtATime();
  readonly #tasks = new Tasks();
  readonly #stopping = new AbortController();
  #lastState: GcState | undefined;
  #lastCycle: GcCycle | undefined;
  #stalledSinceMs: number | undefined;
  #freedBytes = 0;

  constructor(deps: GcDeps) {
    this.#deps = deps;
    this.#evictor = new Evictor(deps);
    const onFreed = (digest: Digest, bytes: number): void => this.#countFreed(digest, bytes, "garbage");
    this.#purgeSteps = new PurgeSteps({ ...deps, passes: this.#passes, onFreed });
  }

  start(): void {
    const { intervalMs } = this.#deps.config.gc;
    this.#showState(removalState(this.#deps));
    this.#repeat(Math.min(intervalMs, FIRST_CYCLE_MS_MAX), async () => {
      await this.#collect();
      return intervalMs;
    });
    this.#repeat(EVICTION_CHECK_MS, async () => await this.#evictIfDue());
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new Error("the node is shutting down"));
    await this.#tasks.ended();
    await this.#passes.run(async () => {});
  }

  state(): GcState {
    const now = collectionState(this.#deps);
    if (now.state !== "on" || this.#lastState?.state !== "waiting") return now;
    return { ...this.#lastState, reason: `in the last cycle, ${this.#lastState.reason ?? ""}` };
  }

  async why(digest: Digest, signal: AbortSignal): Promise<GcWhy> {
    return { ...(await explain(this.#deps, digest, signal)), collection: this.state() };
  }

  /** Does `action` on this node. */
  async perform(action: GcAction): Promise<GcReport> {
    const { metadata, config } = this.#deps;
    const outcome = await this.#outcomeOf(action);
    const { node, region } = metadata.self;
    const { graceMs, trashMs } = config.gc;
    const { waitReason } = this.#evictor;
    const eviction = waitReason === undefined ? {} : { evictionWaits: waitReason };
    return { node, region, ...outcome, graceMs, trashMs, freedBytes: this.#freedBytes, ...eviction };
  }

  /** Does this node's part in a purge. */
  async purgeStep(step: PurgeStep, signal: AbortSignal): Promise<PurgeAnswer> {
    return await this.#purgeSteps.run(step, AbortSignal.any([signal, this.#stopping.signal]));
  }

  async #outcomeOf(action: GcAction): Promise<Outcome> {
    if (action === "retain") {
      await this.#deps.metadata.writeGate.makeRoom();
      const { waitingFor, ...deleted } = await this.#deps.retention.run(this.#stopping.signal);
      return { ...this.state(), retention: waitingFor === undefined ? deleted : { ...deleted, waits: waitingFor } };
    }
    if (action !== "status") {
      return await this.#passes.run(async () => await (action === "run" ? this.#collect() : this.#cycle(true)));
    }
    return { ...this.state(), ...(this.#lastCycle === undefined ? {} : { cycle: this.#lastCycle }) };
  }

  /** `pass` returns the pause before the next. */
  #repeat(firstPauseMs: number, pass: () => Promise<number>): void {
    const { signal } = this.#stopping;
    this.#tasks.begin(async () => {
      for (let pauseMs = firstPauseMs; ; pauseMs = await this.#passes.run(pass)) {
        await new Notifier().nextWithin(this.#deps.timers, pauseMs, signal);
        if (signal.aborted) return;
      }
    });
  }

  async #collect(): Promise<Outcome> {
    const { telemetry } = this.#deps;
    const outcome = await this.#cycle(false).catch((cause: unknown): Outcome => this.#failed(cause));
    const { cycle, ...state } = outcome;
    if (state.state === "waiting" && state.reason !== this.#lastState?.reason) {
      telemetry.log("info", "garbage collection waits", { reason: state.reason });
    }
    this.#lastState = state;
    this.#showState(state);
    if (cycle === undefined) return outcome;

    // Any account may read the status, and digests belong to repositories.
    this.#lastCycle = { ...cycle, items: [] };
    telemetry.count("meridian_gc_cycles_total", { result: state.state === "on" ? "complete" : "waiting" });
    for (const stage of ["grace", "trash"] as const) {
      telemetry.set("meridian_gc_garbage_bytes", { stage }, cycle[stage].bytes);
    }
    if (cycle.removed.count > 0) telemetry.log("info", "removed garbage", cycle.removed);
    return outcome;
  }

  async #cycle(isDryRun: boolean): Promise<Outcome> {
    const { blobs, config, clock, metadata, policy, transfers } = this.#deps;
    const { signal } = this.#stopping;
    const startedMs = blobs.pins.nowMs();
    const state = await passBarrier(this.#deps, signal);
    if (!isDryRun && (state.state === "off" || metadata.fenceReason() !== undefined)) return state;

    const tally = new CycleTally();
    const onGarbage: SweepDeps["onGarbage"] = (digest, bytes, stage) => {
      tally.add(digest, bytes, stage);
      if (stage === "removed" && !isDryRun) this.#countFreed(digest, bytes, "garbage");
    };
    const onEvicted = ({ digest, size, reason }: SurplusCopy): void => {
      tally.add(digest, size, "evicted");
      if (!isDryRun) this.#countFreed(digest, size, reason);
    };
    const stableAtMs = state.state === "on" ? startedMs : 0;
    const tableScan = tableScanOf(this.#deps, signal);
    const isBarred: SweepDeps["isBarred"] = (repo) => !policy.current().isUnknown && !transfers.residency.allows(repo);
    await new Sweep({ ...this.#deps, periods: config.gc, tableScan, stableAtMs, isBarred, isDryRun, onGarbage }).run();
    await this.#evictor.run(isDryRun, onEvicted, signal);
    if (!isDryRun) await blobs.pins.save();
    return { ...state, cycle: tally.finish(clock.wallMs()) };
  }

  async #evictIfDue(): Promise<number> {
    const { clock } = this.#deps;
    const startedMs = clock.monotonicMs();
    try {
      const onEvicted = ({ digest, size, reason }: SurplusCopy): void => this.#countFreed(digest, size, reason);
      if (this.#evictor.isDue) await this.#evictor.run(false, onEvicted, this.#stopping.signal);
    } catch (cause) {
      this.#failed(cause);
    }
    return Math.max(EVICTION_CHECK_MS, EVICTION_REST_FACTOR * (clock.monotonicMs() - startedMs));
  }

  #failed(cause: unknown): GcState {
    if (cause instanceof InvariantError) throw cause;
    if (!this.#stopping.signal.aborted) {
      this.#deps.telemetry.count("meridian_gc_cycles_total", { result: "failed" });
      this.#deps.telemetry.log("warn", "garbage collection failed, and will be tried again", { error: cause });
    }
    return waiting(`collection failed: ${messageOf(cause)}`);
  }

  #countFreed(digest: Digest, bytes: number, reason: SurplusCopy["reason"] | "garbage"): void {
    this.#freedBytes += bytes;
    this.#deps.telemetry.count("meridian_gc_freed_bytes_total", { reason }, bytes);
    this.#deps.telemetry.log("debug", "removed a blob or manifest", { digest, bytes, reason });
  }

  #showState({ state }: GcState): void {
    const { clock, telemetry } = this.#deps;
    const nowMs = clock.monotonicMs();
    this.#stalledSinceMs = state === "waiting" ? (this.#stalledSinceMs ?? nowMs) : undefined;
    telemetry.set("meridian_gc_enabled", NO_LABELS, state === "off" ? 0 : 1);
    telemetry.set("meridian_gc_stalled_seconds", NO_LABELS, (nowMs - (this.#stalledSinceMs ?? nowMs)) / 1000);
  }
}
