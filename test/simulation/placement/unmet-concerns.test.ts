import { expect, test } from "vitest";
import { parseRegion } from "../../../shared/cluster/identity.ts";
import { alertSentence } from "../../../shared/status/alert.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, push, THREE } from "./placing.ts";

const TWO = { regions: 2, timeout: "2s" };

function failingAt({ node, telemetry }: Member, isAdmin = true) {
  const gauges = [1, 2, 3, 4].filter(
    (rule) => telemetry.read("meridian_write_concern_failing", { rule: `${rule}` }) === 1,
  );
  return { gauges, rules: node.operations.policyAlerts.failingWriteConcerns(isAdmin).map(alertSentence) };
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
  expect(failingAt(eu)).toEqual({ gauges: [], rules: [] });

  await us.crash();
  await cluster.world.runFor(5_000);

  expect(failingAt(eu)).toEqual({
    gauges: [2, 4],
    rules: [
      "pushes under replication rule 2 (west) fail: its write concern needs 2 regions, and eu-1 reaches eu but not us; bring back the region us, or lower the rule's writeConcern.regions to 1 with meridian policy apply until then",
      expect.stringContaining(
        "rule 4 (everywhere) fail: its write concern needs 3 regions, and eu-1 reaches ap, eu but not us",
      ),
    ],
  });
  expect(failingAt(eu, false).rules).toEqual([
    expect.stringContaining("rule 2 fail"),
    expect.stringContaining("rule 4 fail"),
  ]);
  for (const repo of ["anywhere", "degraded"]) await push(eu, `${repo}:v1`, blob(repo));
  for (const repo of ["west", "everywhere"]) {
    await expect(push(eu, `${repo}:v1`, blob(repo))).rejects.toMatchObject({ status: 503 });
  }

  await us.start();
  await cluster.world.runFor(5_000);
  expect(failingAt(eu)).toEqual({ gauges: [], rules: [] });
});

test("a node that is cut off advises to release in the other regions, and to lower only a concern that it could meet", async () => {
  const cluster = await SimCluster.start(THREE);
  await cluster.apply({
    replication: [
      { match: "anywhere", writeConcern: TWO },
      { match: "abroad", regions: { eu: "never" }, writeConcern: TWO },
    ],
  });

  for (const name of ["us-1", "ap-1"]) await cluster.at(name).crash();
  await cluster.world.runFor(5_000);

  expect(failingAt(cluster.at("eu-1")).rules).toEqual([
    expect.stringContaining(
      "bring back the regions ap, us, or release there if they are running; only if they are not, lower",
    ),
    expect.stringMatching(/eu-1 reaches none of ap, us; bring back the regions ap, us$/),
  ]);
});

test("a region counts while one of its nodes is reached, also on a detour", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1", "us-2", "ap-1"]);
  const eu = cluster.at("eu-1");
  await cluster.apply({ replication: [{ match: "app", writeConcern: { regions: 3 } }] });

  await cluster.at("us-2").crash();
  cluster.network.cut(eu.name, cluster.at("us-1").name);
  await cluster.world.runFor(10_000);

  expect(failingAt(eu)).toEqual({ gauges: [], rules: [] });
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
  expect(failingAt(eu)).toEqual({ gauges: [1], rules: [] });

  await cluster.apply({ replication: [{ match: "app" }] });
  expect(failingAt(eu)).toEqual({ gauges: [], rules: [] });
});

test("a policy that is too large to check is said to be, and a region that it may need cannot leave", async () => {
  const cluster = await SimCluster.start(THREE);
  const [eu, ap] = [cluster.at("eu-1"), cluster.at("ap-1")];
  const replication = Array.from({ length: 200 }, (_, at) =>
    at % 2 === 0
      ? { match: `${"*a".repeat(120)}${at}`, regions: { us: "never" } as const }
      : { match: `${"a".repeat(250)}${at}b`, writeConcern: TWO },
  );
  await cluster.apply({ replication });
  const { policyAlerts, policy } = eu.node.operations;

  expect(policyAlerts.failingWriteConcerns(false).map(({ kind }) => kind)).toContain("policy-too-large");
  expect(policyAlerts.failingPushes(policy.current())).toContainEqual({
    section: "replication",
    message: "replication is too large to check completely for pushes that fail while members are missing",
  });
  expect(policyAlerts.failingWithout(parseRegion("ap"))).toMatchObject([{ rule: "replication" }]);
  await expect(
    ap.run(async ({ changeMember }) => await changeMember.run(ap.name, "leave", SIGNAL)),
  ).rejects.toMatchObject({
    status: 409,
    message: expect.stringContaining("too large to check completely"),
  });
});
