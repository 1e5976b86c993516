/** The watchdog thread: kills the process when the main thread's heartbeat stops. See `watchdog.ts`. */

import { write } from "node:fs";
import process from "node:process";
import { workerData } from "node:worker_threads";
import { invariant } from "../../../shared/invariant.ts";
import { cFunctions } from "../system/c-library.ts";
import { STANDARD_ERROR } from "../telemetry/standard-error.ts";
import { isWatchdogData } from "./watchdog-protocol.ts";

/** Timeout for the last log line, which a full disk or an unread pipe may block. */
const LOG_TIMEOUT_MS = 100;

/** 128 + SIGKILL. */
const KILLED_EXIT_CODE = 137;

/** The kernel ignores a SIGKILL that PID 1 of a container sends to itself, and `process.exit` ends only this thread. */
function endProcess(): void {
  process.kill(process.pid, "SIGKILL");
  // oxlint-disable-next-line eslint/no-underscore-dangle -- the name is the C library's
  cFunctions({ _exit: { arguments: ["i32"], return: "void" } })?._exit(KILLED_EXIT_CODE);
}

function watch(data: unknown): void {
  invariant(isWatchdogData(data), "the watchdog is told what to watch");
  const { beats, tickMs, ticksMax, blockedMsMax } = data;
  let last = Atomics.load(beats, 0);
  let ticks = 0;

  const timer = setInterval(() => {
    const beat = Atomics.load(beats, 0);
    ticks = beat === last ? ticks + 1 : 0;
    last = beat;
    if (ticks < ticksMax) return;
    const event = `the event loop was blocked for ${blockedMsMax / 1000} s: the process exits, to be restarted`;
    clearInterval(timer);
    // Written directly, because the logger runs on the blocked event loop.
    const line = `${JSON.stringify({ level: "fatal", time: new Date().toISOString(), event })}\n`;
    write(STANDARD_ERROR, line, () => undefined);
    setTimeout(endProcess, LOG_TIMEOUT_MS);
  }, tickMs);
}

if (import.meta.main) watch(workerData);
