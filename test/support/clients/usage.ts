import { expect } from "vitest";
import type { UsageJson } from "../../../shared/api/usage.ts";
import { run } from "../deploy/programs.ts";
import { type } from "./cli-session.ts";

export async function usageAt(registry: string): Promise<UsageJson> {
  const { out, err } = await type(["usage", "--server", registry, "--format", "json"]);
  expect(err).toBe("");
  const usage: UsageJson = JSON.parse(out);
  return usage;
}

/** `du` runs before and after, because a new node is still creating its disk reserve. */
export async function expectUsageLikeDu(registry: string, data: string): Promise<void> {
  const du = async (): Promise<number> => {
    // A file that vanishes meanwhile makes du fail, but it still prints the sum.
    const { stdout } = await run("sh", ["-c", 'du -sk "$0" | cut -f1', data]);
    return 1024 * Number(stdout);
  };
  const [before, { nodes }, after] = [await du(), await usageAt(registry), await du()];
  const { totalBytes = 0, bucketBytes = 0 } = nodes[0]?.stored ?? {};

  expect(totalBytes - bucketBytes).toBeGreaterThan(0.95 * Math.min(before, after));
  expect(totalBytes - bucketBytes).toBeLessThan(1.05 * Math.max(before, after));
}
