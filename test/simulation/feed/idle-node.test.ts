import { expect, test } from "vitest";
import { SimCluster } from "../../support/simulated/sim-cluster.ts";

const MINUTE_MS = 60_000;

// Half of them send heartbeats, greetings and probes. The bound leaves no room for one more check every second.
test("among four idle nodes, each is woken by at most 740 timers a minute", async () => {
  const { world, members } = await SimCluster.start(["eu-1", "us-1", "ap-1", "sa-1"]);
  await world.runFor(MINUTE_MS);
  const before = members.map(({ timersFired }) => timersFired);

  await world.runFor(MINUTE_MS);

  const counts = members.map(({ timersFired }, index) => timersFired - (before[index] ?? 0));
  expect(Math.min(...counts)).toBeGreaterThan(0);
  expect(Math.max(...counts)).toBeLessThanOrEqual(740);
});
