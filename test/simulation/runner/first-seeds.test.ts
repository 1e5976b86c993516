/** The few seeds of `make test`. The sweeps are in `seeds.test.ts`. */
import { expect, test } from "vitest";
import { findingsOf } from "../../support/simulated/simulate.ts";

test("whole nodes keep every promise under the faults of the first three seeds", async () => {
  expect(await findingsOf(["--seed=1", "--count=3", "--ticks=8", "--jobs=1"])).toEqual([]);
});
