import { setTimeout as delay } from "node:timers/promises";

const PERIOD_MS = 25;
/** Only ends a wait that would never end. How soon something happens is asserted in simulated time. */
export const WAIT_MS_MAX = 30_000;

/** Waits for something outside of this process by polling `isTrue`. @throws after `withinMs`. */
export async function eventually(isTrue: () => Promise<boolean>, withinMs = WAIT_MS_MAX): Promise<void> {
  const deadline = performance.now() + withinMs;
  while (!(await isTrue())) {
    if (performance.now() > deadline) throw new Error(`not so within ${withinMs} ms: ${isTrue.toString()}`);
    await delay(PERIOD_MS);
  }
}
