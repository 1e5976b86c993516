/**
 * Returns freed memory to the OS. glibc retains free blocks in its fragmented per-thread arenas:
 * two thousand connections leave some 60 MiB. `malloc_trim` releases it, in under a millisecond if called often.
 */
import { performance } from "node:perf_hooks";

import { alignDelayMs } from "../../cluster/runtime/schedule.ts";
import type { Ports } from "../../ports/ports.ts";
import { cFunctions } from "../system/c-library.ts";

const PERIOD_MS = 1_000;
/** The node is idle after this many periods in which its event loop was busy for less than `IDLE_UTILIZATION`. */
const IDLE_PERIODS = 10;
const IDLE_UTILIZATION = 0.1;

type TrimDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  /** Frees pooled buffers and idle threads. */
  readonly onIdle: () => void;
};

/** Returns a function that stops the trimming. */
export function startTrimming({ clock, timers, telemetry, onIdle }: TrimDeps): () => void {
  let library: ReturnType<typeof loadLibrary>;
  let last = performance.eventLoopUtilization();
  let idlePeriods = 0;
  const trim = (): void => {
    timer = timers.after(alignDelayMs(clock, PERIOD_MS), trim);
    idlePeriods = performance.eventLoopUtilization(last).utilization < IDLE_UTILIZATION ? idlePeriods + 1 : 0;
    last = performance.eventLoopUtilization();
    if (idlePeriods > 0 && idlePeriods % IDLE_PERIODS === 0) onIdle();
    // An idle node frees little, so it trims only after `onIdle`.
    else if (idlePeriods > IDLE_PERIODS) return;
    try {
      const before = process.memoryUsage.rss();
      library ??= loadLibrary();
      library?.malloc_trim(0n);
      telemetry.count("meridian_memory_returned_bytes_total", {}, Math.max(0, before - process.memoryUsage.rss()));
    } catch (cause) {
      // Reading the RSS opens a file in /proc, which fails when descriptors run out.
      telemetry.log("debug", "cannot read the memory usage", { problem: String(cause) });
    }
  };
  let timer = timers.after(PERIOD_MS, trim);
  return () => timer.cancel();
}

/** Loaded lazily: without the launcher's flags, Node would print a warning about `node:ffi` ahead of the log. */
function loadLibrary() {
  return cFunctions({ malloc_trim: { arguments: ["u64"], return: "i32" } });
}
