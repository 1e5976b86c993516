import { expect, test } from "vitest";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, push, THREE } from "./placing.ts";

const TWO = { regions: 2, timeout: "2s" };

function failingAt({ node, telemetry }: Member, isAdmin = true) {
  const gauges = [1, 2, 3, 4].filter(
    (rule) => telemetry.read("meridian_write_concern_failing", { rule: `${rule}` }) === 1,
  );
  return { gauges, rules: node.operations.policyAlerts.run(isAdmin).failingWriteConcerns };
}

test("status and the gauge name exactly the rules whose pushes fail, until the region returns", async () => {
  const cluster = await SimCluster.start(THREE);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  await cluster.apply({
    replication: [
      { match: "anywhere", writeConcern: TWO },
      { match: "west", regions: { ap: "never" }, writeConcern: TWO },
      { match: "degraded", writeConcern: { ...TWO, regions: 3, onTimeout: "degrade" } },
      { match: "everywhere", writeConcern: { ...TWO, regions: 3 } },
    ],
  });
  expect(failingAt(eu)).toEqual({ gauges: [], rules: undefined });

  await us.crash();
  await cluster.world.runFor(5_000);

  expect(failingAt(eu)).toEqual({
    gauges: [2, 4],
    rules: [
      { rule: "rule 2 (west)", required: 2, reachable: ["eu"], unreachable: ["us"] },
      { rule: "rule 4 (everywhere)", required: 3, reachable: ["ap", "eu"], unreachable: ["us"] },
    ],
  });
  expect(failingAt(eu, false).rules?.map(({ rule }) => rule)).toEqual(["rule 2", "rule 4"]);
  for (const repo of ["anywhere", "degraded"]) await push(eu, `${repo}:v1`, blob(repo));
  for (const repo of ["west", "everywhere"]) {
    await expect(push(eu, `${repo}:v1`, blob(repo))).rejects.toMatchObject({ status: 503 });
  }

  await us.start();
  await cluster.world.runFor(5_000);
  expect(failingAt(eu)).toEqual({ gauges: [], rules: undefined });
});

test("a region counts while one of its nodes is reached, also on a detour", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1", "us-2", "ap-1"]);
  const eu = cluster.at("eu-1");
  await cluster.apply({ replication: [{ match: "app", writeConcern: { regions: 3 } }] });

  await cluster.at("us-2").crash();
  cluster.network.cut(eu.name, cluster.at("us-1").name);
  await cluster.world.runFor(10_000);

  expect(failingAt(eu)).toEqual({ gauges: [], rules: undefined });
  expect(await push(eu, "app:v1", blob("layer"))).toBeUndefined();
});

test("the gauge stays after the region's eviction, and ends when the write concern is lowered", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  await cluster.apply({ replication: [{ match: "app", writeConcern: TWO }] });
  await us.crash();

  await eu.run(async ({ changeMember }) => await changeMember.run(us.name, "evict", SIGNAL));
  await cluster.world.runFor(1_000);
  // `status` has its alert for unsatisfiable rules then.
  expect(failingAt(eu)).toEqual({ gauges: [1], rules: undefined });

  await cluster.apply({ replication: [{ match: "app" }] });
  expect(failingAt(eu)).toEqual({ gauges: [], rules: undefined });
});
