/** The few seeds of `make test`. The sweeps are in `seeds.test.ts`. */
import { expect, test } from "vitest";
import { simulate } from "../../support/simulated/simulate.ts";

test("whole nodes keep every promise under the faults of the first three seeds", async () => {
  const { code, told } = await simulate(["--seed=1", "--count=3", "--ticks=8", "--jobs=1"]);

  expect(told).toContain("3 seeds, 0 failed");
  expect(code).toBe(0);
});
