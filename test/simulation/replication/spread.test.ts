import { expect, test } from "vitest";
import { measureColdStart, measureSpread } from "../../../cluster-sim/spread/spread.ts";

// `make sim SCENARIO=spread` measures more nodes for longer.
test("an op reaches all of sixteen nodes in eight regions almost as soon as the speed of light allows, and is sent to each once; within 800 ms when every twentieth message is lost and two nodes have just died", async () => {
  const { fair, faulty, idleBytesPerSecond, farthestMs } = await measureSpread({
    seed: 1,
    nodes: 16,
    fair: 4,
    faulty: 4,
  });

  const mean = fair.knownMs.reduce((sum, ms) => sum + ms, 0) / fair.knownMs.length;
  expect(mean).toBeLessThanOrEqual(1.15 * farthestMs);
  expect(fair.copies).toBeLessThanOrEqual(1.05);
  expect(idleBytesPerSecond).toBeLessThanOrEqual(400);
  expect(Math.max(...faulty.knownMs)).toBeLessThanOrEqual(800);
  expect(faulty.copies).toBeLessThanOrEqual(1.4);
});

test("the work of a cold start at most quadruples from 20 to 40 nodes, and none waits for a member that has not heard of it", async () => {
  const [small, large] = [await measureColdStart(2, 20), await measureColdStart(2, 40)];

  expect(small.reports).toBeGreaterThan(20);
  expect(large.reports + large.lagRows).toBeLessThanOrEqual(4 * (small.reports + small.lagRows));
  expect(Math.max(small.servingMs, large.servingMs)).toBeLessThan(5_000);
});
