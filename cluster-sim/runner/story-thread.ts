/** Worker thread of `worker-pool.ts`: receives the numbers of stories, and runs them one at a time. */
import process from "node:process";
import { parentPort } from "node:worker_threads";
import { parseRunOptions } from "./command-line.ts";
import { runOne } from "./worker-pool.ts";

const options = parseRunOptions(process.argv.slice(2));

async function runAt(index: number): Promise<void> {
  const spec = options.specs[index];
  if (spec === undefined) throw new Error(`there is no story ${index}`);
  const outcome = await runOne(spec, options);
  const needsLines = options.isVerbose || outcome.findings.length > 0;
  // oxlint-disable-next-line unicorn/require-post-message-target-origin -- Node's message ports know no origin
  parentPort?.postMessage(needsLines ? outcome : { ...outcome, lines: [] });
}

parentPort?.on("message", (index: number) => {
  runAt(index).catch((cause: unknown) => {
    // Ends the thread, so that `worker-pool.ts` gets the error.
    throw cause;
  });
});
