/** A plan against the month that follows it. `make bench CELLS=plan-costs` compares more months with their plans. */
import { expect, test } from "vitest";
import { errorPercent, playPlanned } from "../../support/simulated/planned-month.ts";
import { SimCluster } from "../../support/simulated/sim-cluster.ts";
import { ONE_IN_TEN, playDay } from "../../support/simulated/synthetic-month.ts";
import { EAGER, LAZY, THREE } from "../placement/placing.ts";

test("the month that a plan estimates is within a quarter of what then flows, with deleted builds and a bot", async () => {
  const cluster = await SimCluster.start(THREE);
  const workload = { ...ONE_IN_TEN, services: 1, hasBot: true, keptDays: 3 };
  const policies = [{ replication: [EAGER] }, { replication: [LAZY] }];

  const months = await Array.fromAsync(
    playPlanned(cluster, policies, async (day) => await playDay(cluster, workload, day)),
  );

  expect(months.map(({ month }) => Math.abs(errorPercent(month, "bytes")))).toEqual([
    expect.toSatisfy((error) => error < 25),
  ]);
});
