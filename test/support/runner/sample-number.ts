import { spawnSync } from "node:child_process";

/** Returns the number that chooses a run's samples: the given one, else one from the commit, or 0 outside of git. */
export function sampleNumber(given: string | undefined, checkout: string): number {
  if (given !== undefined && given !== "") {
    if (!/^\d{1,9}$/.test(given)) throw new Error(`SAMPLE: \`${given}\` is not a number of up to nine digits`);
    return Number(given);
  }
  const { status, stdout } = spawnSync("git", ["rev-parse", "HEAD"], { cwd: checkout, encoding: "utf8" });
  return status === 0 ? Number.parseInt(stdout.slice(0, 6), 16) : 0;
}
