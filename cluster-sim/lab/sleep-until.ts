import { setTimeout as sleep } from "node:timers/promises";

/**
 * Waits until `performance.now()` has reached `dueAtMs`. One timer can fire early, because it counts whole milliseconds
 * from the time that the event loop has cached.
 */
export async function sleepUntil(dueAtMs: number, signal: AbortSignal): Promise<void> {
  while (performance.now() < dueAtMs) await sleep(Math.max(1, dueAtMs - performance.now()), undefined, { signal });
}
