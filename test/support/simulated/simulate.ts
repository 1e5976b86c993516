/** Runs the simulator with the arguments of `make sim`: as a process of its own, or in this one. */
import { spawn } from "node:child_process";
import { fileURLToPath } from "node:url";
import { parseRunOptions } from "../../../cluster-sim/runner/command-line.ts";
import { runAll } from "../../../cluster-sim/runner/worker-pool.ts";
import { Mutex } from "../../../shared/collections/mutex.ts";

const SIMULATOR = fileURLToPath(new URL("../../../cluster-sim/main.ts", import.meta.url));
const PLANT_BUG = new URL("../bugs/plant-bug.ts", import.meta.url).href;

/** Stories that once failed, as `SHRINK=1` writes them. */
export const KEPT_STORIES = fileURLToPath(new URL("../../simulation/runner/stories/", import.meta.url));

const RUN_MS_MAX = 280_000;

export type Simulated = { readonly code: number | null; readonly told: string };

/** Runs the simulator, with a bug planted when one is named. Ends it after `limitMs`. */
export async function simulate(args: readonly string[], bug?: string, limitMs = RUN_MS_MAX): Promise<Simulated> {
  const planting = bug === undefined ? [] : ["--import", PLANT_BUG];
  const child = spawn(process.execPath, [...planting, SIMULATOR, ...args], {
    env: { ...process.env, ...(bug === undefined ? {} : { MERIDIAN_BUG: bug }) },
    stdio: ["ignore", "pipe", "pipe"],
    timeout: limitMs,
  });
  const told: string[] = [];
  child.stdout.on("data", (chunk: Buffer) => told.push(chunk.toString()));
  child.stderr.on("data", (chunk: Buffer) => told.push(chunk.toString()));
  const { promise, resolve, reject } = Promise.withResolvers<number | null>();
  child.on("error", reject);
  child.on("close", resolve);
  return { code: await promise, told: told.join("") };
}

const worlds = new Mutex();

/** Returns what the simulator finds, and how to replay it. In this process, because a new one takes seconds to warm up. */
export async function findingsOf(args: readonly string[]): Promise<readonly string[]> {
  const options = parseRunOptions(args);
  const runs = await worlds.run(
    async () =>
      await Array.fromAsync(runAll(options), ({ spec, outcome }) =>
        outcome.findings.map(({ invariant, what }) => `make sim ${spec.again}: ${invariant}: ${what}`),
      ),
  );
  if (runs.length !== options.specs.length) {
    throw new Error(`only ${runs.length} of ${options.specs.length} stories ran`);
  }
  return runs.flat();
}
