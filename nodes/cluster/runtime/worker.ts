/**
 * Runs all background work except state machines. A worker says what to do and what to wait for; the runner owns
 * stopping, failures, pacing and status.
 */
import { type Backoff, backoffMs } from "../../../shared/backoff.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import { pause } from "./deadline.ts";
import type { Notifier } from "./notifier.ts";
import { alignDelayMs } from "./schedule.ts";
import { Tasks } from "./tasks.ts";

/** The alert for failing work lasts until an attempt succeeds, so this pause bounds how long it outlasts its cause. */
export const RETRY_PAUSE_MS_MAX = 10_000;
const RETRY: Backoff = { firstMs: 1_000, maxMs: RETRY_PAUSE_MS_MAX };
/** The longest pause between busy steps. A longer step has mostly waited for I/O, not used the CPU. */
const THROTTLE_MS_MAX = 250;

/** `busy`: more work is ready. `idle`: wait for more. `done`: the worker has finished for good. */
export type Progress = "busy" | "idle" | "done";

export type Worker = {
  /** Used as a metric label. */
  readonly name: string;
  /** Does one step. If it throws, it runs again after a back-off. */
  readonly work: (signal: AbortSignal) => Promise<Progress>;
  /** Called after an `idle` step. Must end when `signal` aborts. */
  readonly waitForWork: (signal: AbortSignal) => Promise<void>;
  /** The number of items known to be waiting. Reads memory only. */
  readonly backlog?: () => number;
  /** For a worker that records or delivers events: how long the oldest has been waiting. Reads memory only. */
  readonly eventDelayMs?: () => number;
  readonly startDelayMs?: number | undefined;
  readonly retry?: Backoff;
  /** Overrides `retry` with a custom delay, independent of the failure count. */
  readonly retryMs?: () => number;
  /** Its notifications end the pause after a failure. */
  readonly retryEarly?: Notifier;
  /** Called at shutdown, after every worker has finished its last step. */
  readonly close?: () => Promise<void>;
  /** Whether `close` is also called when the start of the node has failed. */
  readonly closesUnstarted?: boolean;
};

type PeriodicWorker = Omit<Worker, "work" | "waitForWork"> & {
  readonly work: (signal: AbortSignal) => Promise<void> | void;
};

export type WorkerStatus = {
  readonly name: string;
  /** `failing` lasts until a step succeeds. */
  readonly state: Progress | "failing";
  readonly backlog: number;
  /** Steps that have failed in a row. */
  readonly failures: number;
  readonly lastError: { readonly message: string; readonly atMs: number } | undefined;
};

type Entry = {
  readonly worker: Worker;
  /** Aborts when the node stops, or the worker is removed. */
  readonly signal: AbortSignal;
  running?: Promise<void>;
  state: WorkerStatus["state"];
  lastError: WorkerStatus["lastError"];
  failures: number;
};

type WorkersDeps = Pick<Ports, "clock" | "timers" | "telemetry">;

export class Workers {
  readonly #deps: WorkersDeps;
  #entries: Entry[] = [];
  readonly #tasks = new Tasks();
  readonly #stopping = new AbortController();
  #isStarted = false;

  constructor(deps: WorkersDeps) {
    this.#deps = deps;
  }

  /** Aborts when the node stops. */
  get signal(): AbortSignal {
    return this.#stopping.signal;
  }

  get isStarted(): boolean {
    return this.#isStarted;
  }

  add(worker: Worker): void {
    this.#add(worker, this.signal);
  }

  /** Returns the function that aborts the worker's step, waits for that, and removes its status and metrics. */
  addRemovable(worker: Omit<Worker, "close">): () => Promise<void> {
    const removal = new AbortController();
    const entry = this.#add(worker, AbortSignal.any([this.signal, removal.signal]));
    return async () => {
      removal.abort(new Error("the worker was removed"));
      await entry.running;
      this.#entries = this.#entries.filter((other) => other !== entry);
      this.#removeMetrics(worker.name);
    };
  }

  /** Adds a worker that pauses for `periodMs` after each step, or up to a second less: see `alignDelayMs`. */
  every(periodMs: number, worker: PeriodicWorker): void {
    this.add({
      ...worker,
      work: async (signal) => {
        await worker.work(signal);
        return "idle";
      },
      waitForWork: async (signal) => await pause(this.#deps.timers, alignDelayMs(this.#deps.clock, periodMs), signal),
    });
  }

  /** Starts a background task. `stop` waits for it, and it must handle its own failures. */
  begin(task: () => Promise<void>): void {
    this.#tasks.begin(task);
  }

  start(): void {
    this.#isStarted = true;
    for (const entry of this.#entries) this.#begin(entry);
  }

  /** Closes the workers in the reverse order of `add`, so each may still use its dependencies. */
  async stop(): Promise<void> {
    const wasStopped = this.signal.aborted;
    this.#stopping.abort(new Error("the node is shutting down"));
    await this.#tasks.ended();
    if (wasStopped) return;
    const isStarted = this.#isStarted;
    this.#isStarted = false;
    for (const entry of this.#entries.toReversed()) {
      if (!isStarted && entry.worker.closesUnstarted !== true) continue;
      await entry.worker.close?.().catch((cause: unknown) => this.#recordFailure(entry, cause));
    }
  }

  status(): readonly WorkerStatus[] {
    return this.#entries.map(({ worker, state, failures, lastError }) => ({
      name: worker.name,
      state,
      backlog: worker.backlog?.() ?? 0,
      failures,
      lastError,
    }));
  }

  eventDelays(): readonly { readonly worker: string; readonly delayMs: number }[] {
    return this.#entries.flatMap(({ worker: { name, eventDelayMs } }) =>
      eventDelayMs === undefined ? [] : [{ worker: name, delayMs: Math.round(eventDelayMs()) }],
    );
  }

  #add(worker: Worker, signal: AbortSignal): Entry {
    const entry: Entry = { worker, signal, state: "idle", lastError: undefined, failures: 0 };
    this.#entries.push(entry);
    if (this.#isStarted) this.#begin(entry);
    return entry;
  }

  #begin(entry: Entry): void {
    this.#tasks.begin(async () => {
      entry.running = this.#run(entry);
      await entry.running;
    });
  }

  async #run(entry: Entry): Promise<void> {
    const { timers } = this.#deps;
    const { worker, signal } = entry;
    this.#setState(entry, "idle");
    if (worker.startDelayMs !== undefined) await pause(timers, worker.startDelayMs, signal);
    while (!signal.aborted && entry.state !== "done") {
      try {
        await this.#step(entry);
      } catch (cause) {
        if (entry.signal.aborted && !(cause instanceof InvariantError)) return;
        this.#recordFailure(entry, cause);
        const delayMs = worker.retryMs?.() ?? backoffMs(worker.retry ?? RETRY, entry.failures);
        await (worker.retryEarly?.nextWithin(timers, delayMs, signal) ?? pause(timers, delayMs, signal));
      }
    }
  }

  /** A busy worker pauses for as long as it has worked, which leaves time for clients. */
  async #step(entry: Entry): Promise<void> {
    const { clock, timers } = this.#deps;
    const startedMs = clock.monotonicMs();
    if (entry.state === "idle") this.#setState(entry, "busy");
    const progress = await entry.worker.work(entry.signal);
    entry.failures = 0;
    this.#setState(entry, progress);
    if (progress === "idle") await entry.worker.waitForWork(entry.signal);
    if (progress !== "busy") return;
    await pause(timers, Math.min(THROTTLE_MS_MAX, Math.max(1, clock.monotonicMs() - startedMs)), entry.signal);
  }

  /** Rethrows an `InvariantError`, which is a bug and ends the process. */
  #recordFailure(entry: Entry, cause: unknown): void {
    if (cause instanceof InvariantError) throw cause;
    const { clock, telemetry } = this.#deps;
    const worker = entry.worker.name;
    const message = messageOf(cause);
    const isRepeat = entry.failures > 0 && entry.lastError?.message === message;
    telemetry.log(isRepeat ? "debug" : "warn", "background work failed", { worker, error: cause });
    entry.failures += 1;
    entry.lastError = { message, atMs: clock.wallMs() };
    telemetry.count("meridian_worker_errors_total", { worker });
    telemetry.set("meridian_worker_last_error_timestamp_seconds", { worker }, entry.lastError.atMs / 1000);
    this.#setState(entry, "failing");
  }

  #removeMetrics(worker: string): void {
    const { telemetry } = this.#deps;
    for (const state of ["busy", "idle", "done", "failing"]) {
      telemetry.set("meridian_worker_state", { worker, state }, undefined);
    }
    telemetry.set("meridian_worker_backlog", { worker }, undefined);
    telemetry.set("meridian_worker_last_error_timestamp_seconds", { worker }, undefined);
    telemetry.set("meridian_event_delay_seconds", { worker }, undefined);
    telemetry.remove?.("meridian_worker_errors_total", { worker });
  }

  #setState(entry: Entry, state: Entry["state"]): void {
    const { telemetry } = this.#deps;
    const worker = entry.worker.name;
    telemetry.set("meridian_worker_state", { worker, state: entry.state }, 0);
    telemetry.set("meridian_worker_state", { worker, state }, 1);
    telemetry.set("meridian_worker_backlog", { worker }, entry.worker.backlog?.() ?? 0);
    entry.state = state;
  }
}
