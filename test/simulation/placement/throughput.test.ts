import { expect, test } from "vitest";
import { describeEstimate } from "../../../shared/policy/plan-text.ts";
import { parsePolicy } from "../../../shared/policy/policy.ts";
import { SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, EAGER, LAZY, THREE } from "./placing.ts";

test("a link has a throughput after a transfer over it, and only then does a plan estimate its time", async () => {
  const cluster = await SimCluster.start(THREE, { wan: { bytesPerSecond: 4_000_000 } });
  const [us, pulled] = [cluster.at("us-1"), blob("pulled", 8_000_000)];
  await cluster.apply({ replication: [LAZY] });
  await us.push("pulled", pulled);
  await us.push("waiting", blob("waiting", 1_000_000));
  const estimates = async (limit: string): Promise<readonly string[]> => {
    const policy = parsePolicy({ replication: [EAGER], bandwidth: [{ from: "us", to: "eu", limit }] });
    const { regions } = await us.run(async ({ copies }) => await copies.plan(policy, SIGNAL));
    return regions.map((one) => `${one.region} ${describeEstimate(one, String)}`);
  };

  const tookMs = await cluster.at("eu-1").pull("pulled", pulled);

  const links = await us.run(async ({ clusterView }) => await clusterView.lag(SIGNAL));
  const measured = links.filter((link) => link.throughputBytesPerSecond !== undefined);
  const rate = measured[0]?.throughputBytesPerSecond ?? 0;
  expect(measured).toMatchObject([{ source: "us-1", target: "eu-1" }]);
  expect(rate).toBeGreaterThanOrEqual((1000 * pulled.length) / tookMs);
  expect(rate).toBeLessThan(1.1 * 4_000_000);
  expect(await estimates("10GB/s")).toEqual(["ap not measured", `eu ${Math.ceil(1e9 / rate)} (measured)`, "us "]);
  expect(await estimates("100KB/s")).toEqual(["ap not measured", "eu 10000 (limit)", "us "]);
});
