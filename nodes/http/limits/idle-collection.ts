/**
 * Collects a thread's garbage when its load has ended. V8 collects only while a thread allocates, so an idle thread
 * would keep the buffers and objects of its last clients: tens of mebibytes, and on the main thread over a hundred.
 */
import { performance } from "node:perf_hooks";
import process from "node:process";
import { getHeapStatistics } from "node:v8";
import { unawaited } from "../../../shared/unawaited.ts";

const MIB = 1024 * 1024;
const PERIOD_MS = 5_000;
const IDLE_UTILIZATION = 0.05;
/**
 * The growth that is worth a collection. Health checks alone must not cause one in each period. A collection on the main
 * thread pauses every request, so ordinary traffic must not cause one there.
 */
export const GROWTH_BYTES_MIN = { tlsThread: 4 * MIB, mainThread: 64 * MIB } as const;
/** The pause grows with the heap, and must stay well below the timeouts of health checks. */
const HEAP_BYTES_MAX = 256 * MIB;

export class IdleCollector {
  readonly #growthBytesMin: number;
  readonly #startBytes = heldBytes();
  #collectedBytes = this.#startBytes;
  #callsSinceGrowth = 0;

  constructor(growthBytesMin: number) {
    this.#growthBytesMin = growthBytesMin;
  }

  /**
   * To be called periodically while the thread is idle. It is also idle while stalled clients hold memory, and does not
   * grow when they leave. So it collects again at doubling intervals, until it is as small as at its start.
   */
  async collectIfGrown(): Promise<void> {
    const bytes = heldBytes();
    if (bytes < this.#startBytes + this.#growthBytesMin || getHeapStatistics().used_heap_size > HEAP_BYTES_MAX) return;
    this.#callsSinceGrowth = bytes < this.#collectedBytes + this.#growthBytesMin ? this.#callsSinceGrowth + 1 : 1;
    if (!Number.isInteger(Math.log2(this.#callsSinceGrowth))) return;
    await collectGarbage();
    this.#collectedBytes = heldBytes();
  }
}

/** For a TLS thread. `dropBuffers` runs in each idle period, before the collection. */
export function collectWhenIdle(dropBuffers: () => void, periodMs = PERIOD_MS): void {
  const collector = new IdleCollector(GROWTH_BYTES_MIN.tlsThread);
  let last = performance.eventLoopUtilization();
  const check = (): void => {
    const { utilization } = performance.eventLoopUtilization(last);
    last = performance.eventLoopUtilization();
    if (utilization >= IDLE_UTILIZATION) return;
    dropBuffers();
    unawaited(collector.collectIfGrown());
  };
  setInterval(check, periodMs).unref();
}

function heldBytes(): number {
  const { total_physical_size: heap, external_memory: buffers } = getHeapStatistics();
  return heap + buffers;
}

/** The inspector also shrinks the young generation, and needs no flag of Node. It opens no port for this. */
async function collectGarbage(): Promise<void> {
  if (!process.features.inspector) return;
  const session = new (process.getBuiltinModule("node:inspector").Session)();
  session.connect();
  // An error is ignored: without this method, the thread only keeps its garbage.
  await new Promise((resolve) => {
    session.post("HeapProfiler.collectGarbage", resolve);
  });
  session.disconnect();
}
