import { expect, test } from "vitest";

import { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { SCANNER_ACTOR, VERDICTS } from "../../../shared/security/verdict.ts";
import { image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { alpineWithMusl } from "../../support/security/trivy-data.ts";
import { type Member, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { addScanner, push, REPO, SCAN_MS, scanAt } from "./scanning-cluster.ts";

const PRIVATE = parseRepositoryName("secret/app");
const IMAGE = alpineWithMusl("1");
const DIGEST = parseDigest(IMAGE[0].digest);
const REFRESH_MS = 10_000;

/** eu has a scanner; ap has none. */
async function twoRegions(rule: object = { blockSeverity: "high" }) {
  const cluster = await SimCluster.start(["eu-1", "ap-1"]);
  const scanner = await addScanner(cluster, "eu-1");
  await cluster.apply({ security: [{ match: "prod/**", ...rule }] });
  const [eu, ap, { world }] = [cluster.at("eu-1"), cluster.at("ap-1"), cluster];
  const pushAndScan = async (repo = REPO): Promise<void> => {
    await push(eu, IMAGE, repo);
    await world.runFor(2 * SCAN_MS);
  };
  return { cluster, world, scanner, eu, ap, pushAndScan };
}

async function referrersIn(member: Member, repo = REPO): Promise<readonly string[]> {
  const request = { repo, subject: DIGEST, artifactTypes: [], after: undefined, limit: undefined };
  const { entries } = await member.run(async ({ listReferrers }) => await listReferrers(request));
  return entries.map(({ digest }) => digest);
}

/** Leaves of the verdict what a release wrote that scanned only SBOMs. */
async function makeOutdated(world: SimCluster["world"], member: Member): Promise<void> {
  const name = `${REPO}@${DIGEST}`;
  const { kv, clock, telemetry, node } = member;
  await member.stop();
  const metadata = await world.run(Metadata.open({ kv, clock, telemetry, random: world.prngFor("old") }, node.self));
  await world.run(
    metadata.transact(SCANNER_ACTOR, async (transaction) => {
      const stored = (await transaction.document(VERDICTS, name)).value?.result ?? expect.unreachable();
      const { gaps: _, sbomSuffices: __, ...result } = stored;
      await transaction.putDocument(VERDICTS, name, { result });
    }),
  );
  await member.start();
}

test("a copy is blocked at once, without a scanner and after its source is deleted", async () => {
  const { eu, ap, pushAndScan } = await twoRegions();
  await pushAndScan(PRIVATE);
  await eu.stop();
  await push(ap, IMAGE);
  await ap.deleteManifest(PRIVATE, DIGEST);

  expect(await scanAt(ap, DIGEST)).toMatchObject({ counts: { high: 1 }, gate: { blocked: true } });
});

test("copies share one scan, one SBOM and one report, also after a rescan", async () => {
  const { world, scanner, eu, ap, pushAndScan } = await twoRegions();
  await push(eu, IMAGE, PRIVATE);
  await pushAndScan();
  scanner.advisories.push("CVE-2099-2");
  await world.runFor(REFRESH_MS);
  const shared = await referrersIn(ap, PRIVATE);
  await eu.deleteManifest(PRIVATE, DIGEST);
  await world.runFor(SCAN_MS);

  expect(scanner.read).toEqual([DIGEST]);
  expect(shared).toHaveLength(2);
  expect(await referrersIn(ap)).toEqual(shared);
  expect((await scanAt(ap, DIGEST)).platforms[0]?.findings).toHaveLength(2);
});

test("a later verdict reaches a copy that no scanner may read, and does not name its source", async () => {
  const { cluster, ap, pushAndScan } = await twoRegions();
  await cluster.apply({
    replication: [
      { match: PRIVATE, regions: { eu: "eager", "*": "never" } },
      { match: REPO, regions: { ap: "eager", "*": "never" } },
    ],
    security: [{ match: REPO, blockSeverity: "high" }],
  });
  await push(ap, IMAGE);
  expect((await scanAt(ap, DIGEST)).gate?.reason).toContain("no member that may hold it has a scanner");
  await pushAndScan(PRIVATE);

  const scan = await scanAt(ap, DIGEST);
  expect(scan.gate?.blocked).toBe(true);
  expect(JSON.stringify(scan)).not.toContain("secret");
});

test("a manifest without its layers gets no result of a private image", async () => {
  const { world, ap, pushAndScan } = await twoRegions();
  await pushAndScan(PRIVATE);
  await ap.stop();
  await ap.start({ config: { allowSparse: true } });
  await world.runFor(5_000);
  await push(ap, [IMAGE[0], [IMAGE[1][0]]]);
  await world.runFor(2 * SCAN_MS);

  expect((await scanAt(ap, DIGEST)).counts).toBeUndefined();
  expect(await referrersIn(ap)).toEqual([]);
});

test("the result of a sparse image does not pass for that of the whole one", async () => {
  const { world, scanner, ap } = await twoRegions();
  await ap.stop();
  await ap.start({ config: { allowSparse: true } });
  await world.runFor(5_000);
  const [[config, first], second] = [IMAGE[1], layer("late")];
  const manifest = image({ config, layers: [first, second] });
  const digest = await push(ap, [manifest, [config, first]], PRIVATE);
  await world.runFor(2 * SCAN_MS);
  for (const repo of [PRIVATE, REPO]) await push(ap, [manifest, [config, first, second]], repo);

  expect((await scanAt(ap, digest)).status).toBe("pending");
  await world.runFor(3 * SCAN_MS);
  expect(scanner.read).toEqual([digest, digest]);
  expect((await scanAt(ap, digest)).status).toBe("scanned");
});

test("a verdict of an older release is renewed from the layers, once, without a newer database", async () => {
  const { world, scanner, ap, pushAndScan } = await twoRegions({ unsupported: "block" });
  await pushAndScan();
  await makeOutdated(world, ap);
  expect((await scanAt(ap, DIGEST)).gate?.reason).toContain("older release");
  await world.runFor(6 * REFRESH_MS);

  expect(scanner.read).toEqual([DIGEST, DIGEST]);
  expect((await scanAt(ap, DIGEST)).gate).toEqual({ blocked: false });
  expect(await referrersIn(ap)).toHaveLength(2);
});

test("a scan that reads less than the last does not clear its findings", async () => {
  const { world, scanner, ap, pushAndScan } = await twoRegions();
  await pushAndScan();
  scanner.advisories[0] = "CVE-2099-2";
  scanner.gaps.push({ kind: "partial", message: "no JAR was read" });
  await makeOutdated(world, ap);
  await world.runFor(REFRESH_MS);

  expect(await scanAt(ap, DIGEST)).toMatchObject({
    status: "failed",
    gate: { reason: expect.stringContaining("CVE-2099-1") },
  });
});

test.each([
  ["unsupported", { unsupported: "block" }, true],
  ["expired", { unsupported: "block" }, true],
  ["partial", { unsupported: "block" }, true],
  ["expired", { unscanned: "block" }, false],
  ["partial", { unscanned: "block" }, true],
  ["partial", { unscanned: "block", unsupported: "allow" }, false],
  ["partial", {}, false],
] as const)("a gap of kind %s under %j blocks: %s", async (kind, rule, blocked) => {
  const { scanner, ap, pushAndScan } = await twoRegions(rule);
  scanner.gaps.push({ kind, message: "a gap" });
  await pushAndScan();

  expect(await scanAt(ap, DIGEST)).toMatchObject({ status: "scanned", gate: { blocked } });
});

test.each([PRIVATE, REPO])("a partial scan of %s during a cut clears no finding of a whole one", async (repo) => {
  const { cluster, world, eu, ap, pushAndScan } = await twoRegions();
  const withoutJava = await addScanner(cluster, "ap-1");
  withoutJava.advisories.splice(0, 1, "CVE-2099-2", "CVE-2099-3");
  withoutJava.gaps.push({ kind: "partial", message: "no JAR was read" });
  const heal = cluster.isolate(ap);
  await world.runFor(REFRESH_MS);
  await push(ap, IMAGE, repo);
  await pushAndScan();
  heal();
  await world.runFor(3 * REFRESH_MS);

  expect(withoutJava.read).toContain(DIGEST);
  for (const member of [eu, ap]) expect((await scanAt(member, DIGEST)).gate?.reason).toContain("CVE-2099-1");
});

test("a scan that reads less than the last counts if it finds something worse", async () => {
  const { world, scanner, ap, pushAndScan } = await twoRegions({ blockSeverity: "critical" });
  await pushAndScan();
  scanner.advisories.splice(0, 1, "CVE-2099-2", "CVE-2099-3");
  scanner.severity = "CRITICAL";
  scanner.gaps.push({ kind: "partial", message: "no JAR was read" });
  await world.runFor(REFRESH_MS);

  expect(await scanAt(ap, DIGEST)).toMatchObject({ status: "scanned", gate: { blocked: true } });
});
