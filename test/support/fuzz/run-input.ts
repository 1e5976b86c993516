/** Runs one input within its target's bound. That counts this thread's processor time, which a busy machine does not add to. */
import process from "node:process";
import { createContext, Script } from "node:vm";

export type BoundedTarget = {
  /** Parses the input. Throws unless the parser returned a valid value or refused the input. */
  readonly run: (input: Uint8Array) => void | Promise<void>;
  /** A tighter bound than the default. With it, a run that never returns is also interrupted, which costs a thread. */
  readonly cpuMsMax?: number;
};

const CPU_MS_MAX = 2_000;
const HANG_MS = 60_000;
const CALL = new Script("run()");
const CONTEXT = createContext();

export class TooSlowError extends Error {}

/** @throws what the target throws, or `TooSlowError`. */
export async function runInput(target: BoundedTarget, input: Uint8Array): Promise<void> {
  const { cpuMsMax = CPU_MS_MAX } = target;
  if ((await cpuMsOf(target, input)) <= cpuMsMax) return;
  // The first run may have paid for loading a module or collecting garbage.
  const tookMs = await cpuMsOf(target, input);
  if (tookMs > cpuMsMax) throw new TooSlowError(`took ${Math.round(tookMs)} ms for ${input.length} bytes`);
}

async function cpuMsOf(target: BoundedTarget, input: Uint8Array): Promise<number> {
  const run = async (): Promise<void> => await target.run(Uint8Array.from(input));
  const before = process.threadCpuUsage();
  await (target.cpuMsMax === undefined ? run() : interruptible(run));
  return process.threadCpuUsage(before).user / 1000;
}

/** Covers `run` up to its first wait. Its own failures are rejections, so only the timeout is caught here. */
function interruptible(run: () => Promise<void>): unknown {
  try {
    return CALL.runInContext(Object.assign(CONTEXT, { run }), { timeout: HANG_MS });
  } catch (cause) {
    throw new TooSlowError(`did not return within ${HANG_MS} ms`, { cause });
  }
}
