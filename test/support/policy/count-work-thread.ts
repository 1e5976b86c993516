/**
 * A worker thread that counts the blocks of JavaScript which each function of a policy runs, libraries included. The
 * counters are V8's, so nothing is instrumented, and the load of the machine changes no result. V8 has them only in code
 * that it compiles afterwards, hence the thread.
 */
import { Session } from "node:inspector";
import { parentPort } from "node:worker_threads";
import type { PolicyEdit } from "./policy-functions.ts";

const session = new Session();
session.connect();
session.post("Profiler.enable");
session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: true });
const { runPolicyFunctions } = await import("./policy-functions.ts");

/** Returns the blocks since the last call. */
function takeCount(): number {
  let sum = 0;
  session.post("Profiler.takePreciseCoverage", (error, { result }) => {
    if (error !== null) throw error;
    for (const { ranges } of result.flatMap(({ functions }) => functions)) for (const { count } of ranges) sum += count;
  });
  return sum;
}

parentPort?.on("message", (edit: PolicyEdit) => {
  const blocks = new Map<string, number>();
  runPolicyFunctions(edit, (name, run) => {
    takeCount();
    const result = run();
    blocks.set(name, Math.max(takeCount(), blocks.get(name) ?? 0));
    return result;
  });
  // oxlint-disable-next-line unicorn/require-post-message-target-origin -- Node's message ports know no origin
  parentPort?.postMessage([...blocks]);
});
