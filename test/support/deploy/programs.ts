import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";

export const PROJECT = join(import.meta.dirname, "../../..");

export type RunOptions = {
  readonly input?: string;
  readonly cwd?: string;
  readonly env?: NodeJS.ProcessEnv;
  readonly timeoutMs?: number;
};

/** Runs a program, by default in the project's root. `env` adds to the environment. @throws unless it succeeds. */
export async function run(
  program: string,
  words: readonly string[],
  { input, cwd = PROJECT, env, timeoutMs = 0 }: RunOptions = {},
): Promise<{ readonly stdout: string; readonly stderr: string }> {
  const options = { cwd, env: { ...process.env, ...env }, maxBuffer: 2 ** 26, timeout: timeoutMs };
  const running = promisify(execFile)(program, words, options);
  running.child.stdin?.end(input);
  return await running;
}

export async function docker(...words: readonly string[]): Promise<string> {
  return (await run("docker", words)).stdout.trim();
}
