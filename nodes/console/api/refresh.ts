/** The minimum interval between runs of a task, which rate-limits event-driven refreshes. */
const PERIOD_MS_MIN = 1_000;

const changes = new EventTarget();

export function refreshQueries(): void {
  changes.dispatchEvent(new Event("change"));
}

/**
 * Runs `task` now, `everyMs` after each run, and sooner after `refreshQueries`. Returns a function that stops it.
 * Pauses in a hidden tab, because all tabs share the browser's six connections per host.
 */
export function repeatWhileVisible(
  task: (signal: AbortSignal) => Promise<void>,
  everyMs: number,
  periodMsMin = PERIOD_MS_MIN,
): () => void {
  let running = new AbortController();
  const start = (): void => {
    running = new AbortController();
    repeat(task, everyMs, periodMsMin, running.signal).catch(reportError);
  };
  const onVisibilityChange = (): void => {
    running.abort();
    if (!document.hidden) start();
  };
  // Start even in a hidden tab, so that the enclosing `$effect` tracks the task's dependencies.
  start();
  if (document.hidden) running.abort();
  document.addEventListener("visibilitychange", onVisibilityChange);
  return () => {
    running.abort();
    document.removeEventListener("visibilitychange", onVisibilityChange);
  };
}

async function repeat(
  task: (signal: AbortSignal) => Promise<void>,
  everyMs: number,
  periodMsMin: number,
  signal: AbortSignal,
) {
  while (!signal.aborted) {
    const changed = Promise.withResolvers<Event>();
    changes.addEventListener("change", changed.resolve);
    await Promise.all([task(signal), sleep(periodMsMin)]);
    await Promise.race([changed.promise, sleep(everyMs - periodMsMin)]);
    changes.removeEventListener("change", changed.resolve);
  }
}

async function sleep(ms: number): Promise<void> {
  await new Promise((resolve) => {
    setTimeout(resolve, ms);
  });
}
