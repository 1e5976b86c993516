/**
 * Ends a process whose event loop has stood still for too long. Such a node is the worst of neighbours: its kernel
 * still accepts connections, its disk is locked, its clients wait, and nothing inside can notice, because it would run
 * on the same loop. So a separate thread watches a counter that the loop raises, and kills the process when the counter
 * has not moved for `blockedMsMax`. Nothing is lost that a crash would not take, and whatever supervises the process
 * starts it again. The alternative was only to fail health checks, which needs somebody who acts on them.
 *
 * The thread counts its own ticks and not the time: if the whole process was stopped, or the machine slept, ticks are
 * missing as well as beats.
 */
import { Worker } from "node:worker_threads";
import { threadFile } from "../../../shared/package-files.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Watched } from "./watchdog-protocol.ts";

export type Watchdog = { readonly stop: () => Promise<void> };

export type WatchdogOptions = {
  /** Milliseconds without progress after which the process is ended, measured in steps of an eighth. */
  readonly blockedMsMax: number;
  readonly log: Telemetry["log"];
};

const STEPS = 8;

/** Starts the watchdog, which does not keep the process alive. */
export function startWatchdog({ blockedMsMax, log }: WatchdogOptions): Watchdog {
  const beats = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  const tickMs = blockedMsMax / STEPS;
  const watched: Watched = { beats, tickMs, ticksMax: STEPS, blockedMsMax };
  const worker = new Worker(threadFile("watchdog-thread"), { workerData: watched, execArgv: [] });
  worker.unref();
  // For example when no file could be opened for the thread. The node itself is valid.
  worker.on("error", (cause) => log("error", "the node runs without its watchdog", { problem: String(cause) }));
  const beating = setInterval(() => Atomics.add(beats, 0, 1), tickMs / 2);
  beating.unref();
  return {
    stop: async () => {
      clearInterval(beating);
      await worker.terminate();
    },
  };
}
