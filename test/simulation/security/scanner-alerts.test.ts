import { expect, test } from "vitest";
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import { parseReference } from "../../../shared/oci/reference.ts";
import { DAY_MS } from "../../../shared/units.ts";
import { type Member, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { addScanner, pushImage, REPO, SimScanner, stallScanner } from "./scanning-cluster.ts";

const RULE = { match: "prod/**", blockSeverity: "high" } as const;
const NO_SCANNER = /blockSeverity.*needs a scanner, and no member has one/;

function alertsAt({ node }: Member): readonly string[] {
  return node.operations.clusterView.report().alerts?.map(({ kind }) => kind) ?? [];
}

test("without a scanner, a new rule with blockSeverity or a new ban is refused, and a stored one alerts and can be edited", async () => {
  const cluster = await SimCluster.start(["eu-1"]);
  const eu = cluster.at("eu-1");
  await expect(cluster.apply({ security: [RULE] })).rejects.toThrow(NO_SCANNER);
  await addScanner(cluster, "eu-1");
  await cluster.apply({ security: [RULE] });
  expect(alertsAt(eu)).toEqual([]);
  await eu.stop();
  await eu.start({});
  await cluster.world.runFor(5_000);

  expect(alertsAt(eu)).toEqual(["gate-without-scanner"]);
  await expect(cluster.apply({ security: [{ ...RULE, match: "dev/**" }] })).rejects.toThrow(NO_SCANNER);
  await expect(cluster.apply({ bans: [{ vulnerability: "CVE-2099-7" }] })).rejects.toThrow("needs a scanner");
  await cluster.apply({ security: [{ ...RULE, unscanned: "allow" }] });
  await cluster.apply({ security: [{ match: "dev/**", unscanned: "block" }, RULE] });
  await cluster.apply({});
  expect(alertsAt(eu)).toEqual([]);
});

test("a node alerts while it reaches no scanner, whose absence does not prevent a change of the rule", async () => {
  const cluster = await SimCluster.start(["eu-1", "ap-1"]);
  const [eu, ap] = [cluster.at("eu-1"), cluster.at("ap-1")];
  await addScanner(cluster, "ap-1");
  const heal = cluster.isolate(ap);
  await cluster.world.runFor(60_000);
  expect(alertsAt(eu)).toEqual([]);
  await cluster.apply({ security: [RULE] });

  expect(alertsAt(eu)).toEqual(["scanner-unreachable"]);
  heal();
  await cluster.world.runFor(60_000);
  expect([alertsAt(eu), alertsAt(ap)]).toEqual([[], []]);
});

test("a gated repository that a never rule keeps from every scanner is refused, and alerts", async () => {
  const cluster = await SimCluster.start(["eu-1", "ap-1"]);
  const eu = cluster.at("eu-1");
  await addScanner(cluster, "ap-1");
  await cluster.apply({ security: [RULE], replication: [{ match: "prod/**", regions: { ap: "never" } }] });
  const reference = parseReference(await pushImage(eu));
  const pulling = eu.run(async ({ pullManifest }) => await pullManifest.run(REPO, reference));

  await expect(pulling).rejects.toMatchObject({ status: 503 });
  expect(alertsAt(eu)).toEqual(["gate-without-scanner"]);
  await cluster.apply({ security: [RULE] });
  expect(alertsAt(eu)).toEqual([]);
});

test.each([
  [7.1, true, ["scanner-database-stale"]],
  [6.9, true, []],
  [7.1, false, []],
])("a database that is %d days old, with updates %s, raises %j", async (days, updatesDatabase, expected) => {
  const cluster = SimCluster.unstarted(["eu-1"]);
  const scanner = Object.assign(new SimScanner(new SimTimers(cluster.world)), {
    updatesDatabase,
    refreshDatabase: async () => cluster.at("eu-1").clock.wallMs() - days * DAY_MS,
  });
  await cluster.startAll({ scanner, config: { scanner: { trivy: {} } } });

  expect(alertsAt(cluster.at("eu-1"))).toEqual(expected);
});

test("a scanner alerts while it has no database, even if it never had one", async () => {
  const cluster = SimCluster.unstarted(["eu-1"]);
  const scanner = Object.assign(new SimScanner(new SimTimers(cluster.world)), { hasDatabase: false });
  await cluster.startAll({ scanner, config: { scanner: { trivy: {} } } });
  const eu = cluster.at("eu-1");
  const state = () => [alertsAt(eu), eu.telemetry.read("meridian_scanner_failing", {})];
  await cluster.world.runFor(15_000);

  expect(state()).toEqual([["scanner-failing"], 1]);
  scanner.hasDatabase = true;
  await cluster.world.runFor(45_000);
  expect(state()).toEqual([[], 0]);
});

test("the first download of a database alerts only if it takes minutes", async () => {
  const cluster = await SimCluster.start(["eu-1"]);
  const eu = cluster.at("eu-1");
  await stallScanner(eu, await addScanner(cluster, "eu-1"), 600_000);
  await cluster.world.runFor(100_000);

  expect(alertsAt(eu)).toEqual([]);
  await cluster.world.runFor(30_000);
  expect(alertsAt(eu)).toEqual(["scanner-failing"]);
});
