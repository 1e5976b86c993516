/**
 * Kills the process if its event loop is blocked for too long. A hung node still accepts TCP connections and locks its
 * data directory, its clients wait, and no code on the same loop can notice. So a separate thread watches a heartbeat
 * counter, and kills the process when it has not changed for `blockedMsMax`. That is as safe as any crash, and the
 * supervisor restarts the node. Failing the health checks would not suffice, since nothing may be polling them.
 *
 * The thread counts its own ticks instead of elapsed time, so that a stopped process or a suspended machine does not
 * trigger it.
 */
import { Worker } from "node:worker_threads";
import { threadFile } from "../../../shared/package-files.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { WatchdogData } from "./watchdog-protocol.ts";

export type Watchdog = { readonly stop: () => Promise<void> };

export type WatchdogOptions = {
  /** How long the event loop may be blocked before the process is killed. Checked every eighth of this time. */
  readonly blockedMsMax: number;
  readonly log: Telemetry["log"];
};

const STEPS = 8;

/** Starts the watchdog, which does not keep the process alive. */
export function startWatchdog({ blockedMsMax, log }: WatchdogOptions): Watchdog {
  const beats = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  const tickMs = blockedMsMax / STEPS;
  const data: WatchdogData = { beats, tickMs, ticksMax: STEPS, blockedMsMax };
  const worker = new Worker(threadFile("watchdog-thread"), { workerData: data, execArgv: [] });
  worker.unref();
  // The thread can fail to start, as when file descriptors have run out. The node itself is still healthy.
  worker.on("error", (cause) => log("error", "the node runs without its watchdog", { problem: String(cause) }));
  const heartbeat = setInterval(() => Atomics.add(beats, 0, 1), tickMs / 2);
  heartbeat.unref();
  return {
    stop: async () => {
      clearInterval(heartbeat);
      await worker.terminate();
    },
  };
}
