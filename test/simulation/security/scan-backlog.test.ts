import { expect, test } from "vitest";

import type { Digest } from "../../../shared/oci/digest.ts";
import { parseReference } from "../../../shared/oci/reference.ts";
import { type Member, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { addScanner, pushImage, REPO, SCAN_MS, scanAt, stallScanner } from "./scanning-cluster.ts";

const SMALL_WINDOW = { windowScans: 2 };

async function pushImages(cluster: SimCluster, count: number): Promise<readonly Digest[]> {
  const pushed: Digest[] = [];
  while (pushed.length < count) {
    pushed.push(await pushImage(cluster.at("eu-1"), `${pushed.length}`));
    await cluster.world.runFor(2);
  }
  return pushed;
}

async function scannedImages(count: number) {
  const cluster = await SimCluster.start(["eu-1"]);
  const pushed = await pushImages(cluster, count);
  const scanner = await addScanner(cluster, "eu-1", SMALL_WINDOW);
  await cluster.world.runFor(count * SCAN_MS + 6_000);
  return { cluster, world: cluster.world, eu: cluster.at("eu-1"), scanner, pushed };
}

async function findingsAt(member: Member, images: readonly Digest[]): Promise<readonly (number | undefined)[]> {
  return await Array.fromAsync(images, async (digest) => (await scanAt(member, digest)).counts?.high);
}

test("restarts, an outage of the database and edits of the policy read no more verdicts with ten times the images", async () => {
  const rowsReadWith = async (count: number): Promise<number | undefined> => {
    const cluster = await SimCluster.start(["eu-1", "us-1"]);
    const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
    const scanner = await addScanner(cluster, "eu-1");
    await addScanner(cluster, "us-1");
    const gate = { match: "**", blockSeverity: "high" } as const;
    await cluster.apply({ security: [gate] });
    await pushImages(cluster, count);
    await cluster.world.runFor(30_000);
    eu.rowsRead.take();
    for (const member of [eu, us]) {
      scanner.hasDatabase = member === us;
      await member.stop();
      await cluster.world.runFor(10_000);
      await member.start();
      await cluster.world.runFor(5_000);
    }
    await cluster.apply({ security: [{ ...gate, match: "dev/**" }, gate] });
    await cluster.world.runFor(2_000);
    return eu.rowsRead.take().byLetter["e"];
  };

  expect(await rowsReadWith(20)).toBeLessThanOrEqual((await rowsReadWith(2)) ?? 0);
});

test("a backlog beyond the window is scanned once each, the latest push first", async () => {
  const { scanner, pushed } = await scannedImages(12);

  expect(scanner.read.toSorted()).toEqual(pushed.toSorted());
  expect(scanner.read.slice(0, 2).toSorted()).toEqual(pushed.slice(-2).toSorted());
});

test("a new push goes before the rescans, and those that wait are counted after a restart", async () => {
  const { world, eu, scanner, pushed } = await scannedImages(12);
  scanner.rescanMs = 10_000;
  scanner.advisories.push("CVE-2099-2");
  await world.runFor(7_000);
  const fresh = await pushImage(eu, "new");
  await world.runFor(100);
  await eu.stop();
  eu.telemetry.set("meridian_scans_queued", {}, 0);
  scanner.refreshMs = 2_000;
  await eu.start();
  await world.runFor(1_500);
  expect(eu.telemetry.read("meridian_scans_queued", {})).toBe(13);

  await world.runFor(2 * SCAN_MS);
  expect(scanner.read.at(-1)).toBe(fresh);
  scanner.rescanMs = 0;
  await world.runFor(20_000);
  expect(await findingsAt(eu, pushed)).toEqual(pushed.map(() => 2));
  expect(eu.telemetry.read("meridian_scans_queued", {})).toBe(0);
});

test("rescans for a database that came during downtime outlast a crash and an outage of the database", async () => {
  const { world, eu, scanner, pushed } = await scannedImages(6);
  await eu.stop();
  scanner.advisories.push("CVE-2099-2");
  scanner.rescanMs = 15_000;
  await eu.start();
  await world.runFor(12_000);
  const atCrash = eu.kv.image();
  await eu.stop();
  eu.kv.restore(atCrash);
  scanner.hasDatabase = false;
  await eu.start();
  await world.runFor(12_000);
  expect(eu.telemetry.read("meridian_scans_total", { result: "failed" })).toBe(0);

  scanner.hasDatabase = true;
  scanner.rescanMs = 0;
  await world.runFor(12_000);
  expect(await findingsAt(eu, pushed)).toEqual(pushed.map(() => 2));
});

test("more failed scans than the window holds are all retried", async () => {
  const { cluster, world, eu, scanner } = await scannedImages(0);
  scanner.isBroken = true;
  const pushed = await pushImages(cluster, 8);
  await world.runFor(60_000);
  scanner.isBroken = false;
  await world.runFor(120_000);

  expect(await findingsAt(eu, pushed)).toEqual(pushed.map(() => 1));
});

test("all images of a stuck owner are taken over, a window at a time", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const [stuck, other] = [await addScanner(cluster, "eu-1"), await addScanner(cluster, "us-1", SMALL_WINDOW)];
  await stallScanner(cluster.at("eu-1"), stuck, 600_000);
  await cluster.world.runFor(6_000);
  const pushed = await pushImages(cluster, 6);
  await cluster.world.runFor(200_000);

  expect(other.read.toSorted()).toEqual(pushed.toSorted());
});

test("an image is scanned once its `never` is lifted", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  await cluster.apply({ replication: [{ match: "prod/**", regions: { eu: "eager", us: "never" } }] });
  const scanner = await addScanner(cluster, "us-1");
  const pushed = await pushImages(cluster, 1);
  await cluster.world.runFor(2 * SCAN_MS);
  await cluster.apply({});
  await cluster.world.runFor(2 * SCAN_MS);

  expect(scanner.read).toEqual(pushed);
});

test("the report of an image that was deleted while there was no scanner is removed by the next", async () => {
  const { cluster, world, eu } = await scannedImages(0);
  const digest = await pushImage(eu);
  await world.runFor(2 * SCAN_MS);
  const report = parseReference((await scanAt(eu, digest)).platforms[0]?.report ?? "");
  await eu.stop();
  await eu.start({});
  await eu.deleteManifest(REPO, digest);
  await addScanner(cluster, "eu-1");

  await expect(eu.run(async ({ pullManifest }) => await pullManifest.run(REPO, report))).rejects.toMatchObject({
    code: "MANIFEST_UNKNOWN",
  });
});
