import { expect, test } from "vitest";

import { parseReference } from "../../../shared/oci/reference.ts";
import { TRIVY_REPORT } from "../../../shared/security/content-kind.ts";
import { content, descriptorOf, EMPTY, image } from "../../support/fixtures/oci-fixtures.ts";
import { alpineWithMusl } from "../../support/security/trivy-data.ts";
import { SimCluster } from "../../support/simulated/sim-cluster.ts";
import { addScanner, pushImage, REPO, SCAN_MS, scanAt, stallScanner, threeRegions } from "./scanning-cluster.ts";

const SCANNED_IN_US = { status: "scanned", platforms: [{ scannedBy: "us-1" }], gate: { blocked: true } };

test("each image is scanned once, shared among the scanners of the region that took it, two at a time", async () => {
  const cluster = await SimCluster.start(["eu-1", "eu-2", "us-1"]);
  const [first, second, far] = [
    await addScanner(cluster, "eu-1"),
    await addScanner(cluster, "eu-2"),
    await addScanner(cluster, "us-1"),
  ];
  const pushed: string[] = [];
  for (const version of "abcdefghijklmnop") pushed.push(await pushImage(cluster.at("eu-1"), version));

  await cluster.world.runFor(1.5 * SCAN_MS);
  expect([first.read.length, second.read.length]).toEqual([2, 2]);
  await cluster.world.runFor(130_000);
  expect([...first.read, ...second.read].toSorted()).toEqual(pushed.toSorted());
  expect(far.read).toEqual([]);
});

test("another node takes over when the owner dies during a scan, and the owner does not repeat it", async () => {
  const { world, scanners, eu, ap } = await threeRegions();
  const digest = await pushImage(eu);
  await world.runFor(SCAN_MS / 2);
  await eu.stop();
  await world.runFor(20_000);
  expect(await scanAt(ap, digest)).toMatchObject(SCANNED_IN_US);

  await eu.start();
  await world.runFor(20_000);
  expect(await scanAt(eu, digest)).toMatchObject(SCANNED_IN_US);
  expect(scanners.eu.read).toEqual([]);
});

test("an owner that is alive but stuck is passed over after three timeouts", async () => {
  const { world, scanners, eu, ap } = await threeRegions();
  await stallScanner(eu, scanners.eu, 600_000);
  await world.runFor(6_000);
  const digest = await pushImage(eu);

  await world.runFor(55_000);
  expect(await scanAt(ap, digest)).toMatchObject({ status: "pending", gate: { blocked: false } });
  await world.runFor(10_000);
  expect(await scanAt(ap, digest)).toMatchObject(SCANNED_IN_US);
});

test("a failed scan reads failed, and is retried by the next scanner", async () => {
  const { world, scanners, eu, ap } = await threeRegions();
  scanners.eu.isBroken = true;
  const digest = await pushImage(eu);

  await world.runFor(2 * SCAN_MS);
  expect((await scanAt(ap, digest)).platforms).toEqual([
    { digest, status: "failed", reason: "out of memory (on eu-1)" },
  ]);
  await world.runFor(15_000);
  expect(await scanAt(ap, digest)).toMatchObject(SCANNED_IN_US);
});

test("a scan that failed while the clocks were ahead is retried after their correction", async () => {
  const { cluster, world, scanners, eu, ap } = await threeRegions();
  const shift = (byMs: number): void => {
    for (const { clock } of cluster.members) clock.shift(byMs);
  };
  scanners.eu.isBroken = true;
  shift(7_200_000);
  const digest = await pushImage(eu);
  await world.runFor(2 * SCAN_MS);

  shift(-7_200_000);
  await world.runFor(25_000);

  expect(await scanAt(ap, digest)).toMatchObject(SCANNED_IN_US);
});

test("neither a pushed report nor a failed rescan clears an image", async () => {
  const { world, scanners, eu, ap } = await threeRegions();
  const digest = await pushImage(eu);
  await world.runFor(2 * SCAN_MS);
  const clean = content('{"SchemaVersion":2}', TRIVY_REPORT);
  const fields = { artifactType: TRIVY_REPORT, subject: descriptorOf(alpineWithMusl("1")[0]) };
  for (const { bytes } of [EMPTY, clean]) await eu.upload(REPO, bytes);
  await eu.putManifest(REPO, image({ layers: [clean], fields }).bytes);
  scanners.eu.isBroken = true;
  scanners.eu.advisories.push("CVE-2099-2");
  await world.runFor(7_000);

  expect(await scanAt(ap, digest)).toMatchObject({
    status: "failed",
    platforms: [{ findings: [{ id: "CVE-2099-1" }] }],
    gate: { blocked: true },
  });
});

test("a region that may not hold an image does not scan it; a scanner that is added later does", async () => {
  const { cluster, world, ap } = await threeRegions();
  await cluster.apply({ replication: [{ match: "**", regions: { ap: "eager", "*": "never" } }] });
  const digest = await pushImage(ap);
  await world.runFor(2 * SCAN_MS);
  expect((await scanAt(ap, digest)).platforms).toEqual([
    { digest, status: "unscanned", reason: "no region that may hold prod/app has a scanner" },
  ]);

  await addScanner(cluster, "ap-1");
  await world.runFor(10_000);
  expect((await scanAt(ap, digest)).status).toBe("scanned");
});

test("when both sides of a cut have scanned, the newer database wins although it wrote first", async () => {
  const { cluster, world, scanners, eu } = await threeRegions();
  scanners.eu.advisories.push("CVE-2099-2");
  await world.runFor(6_000);
  const digest = await pushImage(eu);
  await world.runFor(SCAN_MS / 2);
  const heal = cluster.isolate(eu);
  await world.runFor(30_000);
  heal();
  await world.runFor(30_000);

  expect([scanners.eu.read, scanners.us.read]).toEqual([[digest], [digest]]);
  for (const member of cluster.members) expect((await scanAt(member, digest)).counts?.high).toBe(2);
  expect(eu.telemetry.read("meridian_scans_total", { result: "rescanned" })).toBe(0);
});

test("a rescan reads no layers and replaces the report only if the findings differ; reports go with their image", async () => {
  const { world, scanners, eu, ap } = await threeRegions();
  const digest = await pushImage(eu);
  const scanAfter = async (...advisories: readonly string[]) => {
    scanners.eu.advisories.push(...advisories);
    await world.runFor(7_000);
    return (await scanAt(ap, digest)).platforms[0];
  };
  const exists = async (manifest = "") =>
    await ap.run(
      async ({ pullManifest }) =>
        await pullManifest.run(REPO, parseReference(manifest)).then(
          () => true,
          () => false,
        ),
    );
  const [first, same, worse] = [await scanAfter(), await scanAfter("CVE-2099-1"), await scanAfter("CVE-2099-2")];

  expect(scanners.eu.read).toEqual([digest]);
  expect([same?.report, worse?.sbom]).toEqual([first?.report, first?.sbom]);
  expect([await exists(first?.report), await exists(worse?.report)]).toEqual([false, true]);
  await ap.deleteManifest(REPO, digest);
  await world.runFor(2_000);
  expect([await exists(worse?.sbom), await exists(worse?.report)]).toEqual([false, false]);
});
