import { expect, test } from "vitest";
import { parseRegion } from "../../../shared/cluster/identity.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { parsePolicy } from "../../../shared/policy/policy.ts";
import { content, index } from "../../support/fixtures/oci-fixtures.ts";
import { manifestOf, ROUND_TRIP_MS, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, censusAt, EAGER, LAZY, push, SETTLE_MS, THREE, tag, WITHOUT_GC } from "./placing.ts";

const LAYER = blob("layer");

test("images with too few copies, and with none, are counted while a region is away", async () => {
  const cluster = await SimCluster.start(THREE);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  await cluster.apply({ replication: [{ ...EAGER, match: "prod" }, LAZY] });
  for (const repo of ["prod", "ci"]) await push(eu, `${repo}:v1`, blob(repo));
  await cluster.world.runFor(SETTLE_MS);
  const gauges = (): readonly number[] => [
    us.telemetry.read("meridian_images_under_replicated", {}),
    us.telemetry.read("meridian_images_unavailable", {}),
  ];
  const lastCopies = await us.run(async ({ copies }) => await copies.lastCopiesOn([eu.name], SIGNAL));

  const heal = cluster.isolate(eu);
  await cluster.world.runFor(20_000);

  expect(lastCopies).toEqual({ count: 1, images: ["ci:v1"], unreachable: [] });
  expect(gauges()).toEqual([1, 1]);
  const writtenMs = expect.any(Number);
  expect((await censusAt(us)).tally.listed).toEqual([
    { repo: "ci", image: "ci:v1", state: "unavailable", regions: [], minRegions: 1, copies: 0, writtenMs },
    {
      repo: "prod",
      image: "prod:v1",
      state: "under-replicated",
      regions: ["ap", "us"],
      minRegions: 3,
      copies: 2,
      writtenMs,
    },
  ]);
  heal();
  await cluster.world.runFor(20_000);
  expect(gauges()).toEqual([0, 0]);
});

test("the loss of the only copy on another node is noticed", async () => {
  const cluster = await SimCluster.start(THREE);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  await cluster.apply({ replication: [LAZY] });
  await eu.push("app", LAYER);
  expect((await censusAt(us)).tally.counts.unavailable).toBe(0);

  eu.disk.damage(digestOf(LAYER), blob("other"));
  await expect(eu.pull("app", LAYER)).rejects.toMatchObject({ status: 503 });

  expect((await censusAt(us)).tally.counts.unavailable).toBe(1);
});

test("a member that returns with an older copy of its directory is counted again", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  await cluster.apply({ replication: [LAZY] });
  await eu.push("app", blob("older"));
  await censusAt(us);
  await eu.stop();
  const [rows, files] = [eu.kv.image(), eu.disk.image()];
  await eu.start();
  await cluster.world.runFor(SETTLE_MS);
  await push(eu, "app:v1", LAYER);
  await cluster.world.runFor(SETTLE_MS);
  expect((await censusAt(us)).tally.listed).toEqual([]);

  await eu.stop();
  eu.kv.restore(rows);
  eu.disk.restore(files);
  await eu.start();
  await cluster.world.runFor(SETTLE_MS);

  expect((await censusAt(us)).tally.listed).toMatchObject([{ image: "app:v1", state: "unavailable" }]);
});

test("a loss is noticed although it happened while the counting node was down, and is known after a restart", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  await cluster.apply({ replication: [LAZY] });
  await eu.push("app", LAYER);
  const unavailable = [(await censusAt(us)).tally.counts.unavailable];

  for (const isDamaged of [true, false]) {
    await us.stop();
    if (isDamaged) eu.disk.damage(digestOf(LAYER), blob("other"));
    await expect(eu.pull("app", LAYER)).rejects.toMatchObject({ status: 503 });
    await us.start();
    await cluster.world.runFor(SETTLE_MS);
    unavailable.push((await censusAt(us)).tally.counts.unavailable);
  }

  expect(unavailable).toEqual([0, 1, 1]);
});

test("the counts hold through an outage so long that the census stops waiting for the member", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  await eu.push("app", LAYER);
  await cluster.world.runFor(20_000);
  const heal = cluster.isolate(eu);
  await cluster.world.runFor(200_000);
  await us.push("app", blob("in the cut"));

  expect((await censusAt(us)).tally.counts["under-replicated"]).toBe(2);
  heal();
  await cluster.world.runFor(60_000);
  expect((await censusAt(us)).tally.listed).toEqual([]);
});

test("an overview does not wait for a sweep, and says that its numbers are older", async () => {
  const cluster = await SimCluster.start(["eu-1"]);
  const eu = cluster.at("eu-1");
  await eu.upload("app", LAYER);
  for (let at = 0; at < 1_100; at += 1) await eu.putManifest("app", manifestOf([LAYER], `${at}`));
  await censusAt(eu);
  const isStale = async () => (await eu.run(async ({ copies }) => await copies.census.overview(SIGNAL)))?.isStale;

  eu.node.operations.copies.census.invalidate();

  expect(await isStale()).toBe(true);
  await cluster.world.runFor(SETTLE_MS);
  expect(await isStale()).toBe(false);
});

test.for(["child", "layer"])("an index that was counted is unavailable once its %s is deleted", async (part) => {
  const cluster = await SimCluster.start(THREE);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  const child = await eu.push("app", LAYER);
  await tag(eu, "app:v1", index([content(manifestOf([LAYER]), OCI_IMAGE_MANIFEST)]).bytes);
  await cluster.world.runFor(SETTLE_MS);
  expect((await censusAt(us)).tally.listed).toEqual([]);

  const request = { repo: parseRepositoryName("app"), digest: digestOf(LAYER), actor: "test" };
  if (part === "child") await eu.deleteManifest("app", child);
  else await eu.run(async ({ deleteBlob }) => await deleteBlob(request, SIGNAL));
  await cluster.world.runFor(SETTLE_MS);

  const defect = part === "child" ? `its manifest ${child} was deleted` : `its blob ${request.digest} was deleted`;
  expect((await censusAt(us)).tally.listed).toContainEqual(expect.objectContaining({ image: "app:v1", defect }));
});

test("an image is unavailable while its tag has arrived, and the bytes of its manifest are out of reach", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  const large = manifestOf([LAYER], "p".repeat(100_000));
  await eu.upload("app", LAYER);
  await tag(eu, "app:v1", large);
  await cluster.world.runFor(0.8 * ROUND_TRIP_MS);
  const heal = cluster.isolate(eu);
  await cluster.world.runFor(20_000);

  const defect = `its manifest ${digestOf(large)} has not arrived`;
  expect((await censusAt(us)).tally.listed).toMatchObject([{ image: "app:v1", state: "unavailable", defect }]);
  heal();
  await cluster.world.runFor(60_000);
  expect((await censusAt(us)).tally.listed).toEqual([]);
});

test("a member that does not answer is not counted as having checked its files", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  cluster.isolate(cluster.at("us-1"));

  expect(await cluster.at("eu-1").run(async ({ copies }) => await copies.checkStores.all(500, SIGNAL))).toEqual([
    { node: "eu-1", state: "checked", faults: 0 },
    { node: "us-1", state: "failed", faults: 0, reason: "us-1 could not check its files in time" },
  ]);
});

test("a plan says what then moves, counting a shared layer once, and the bytes are pending meanwhile", async () => {
  const cluster = await SimCluster.start(["us-1", "eu-1", "eu-2"]);
  const us = cluster.at("us-1");
  await cluster.apply({ replication: [LAZY] });
  for (const name of ["a", "b", "pulled"]) await us.push(name, blob(name, 500_000), blob("base", 500_000));
  await cluster.at("eu-1").pull("pulled", blob("pulled", 500_000));
  await cluster.at("eu-2").pull("pulled", blob("pulled", 500_000));
  const policy = { replication: [{ ...EAGER, copies: 2 }], bandwidth: [{ from: "us", to: "eu", limit: "100KB/s" }] };
  const diskBytes = 4_000_000 - 500_000 * (cluster.holders(blob("pulled", 500_000)).length - 1);
  const before = cluster.wanBytes("us", "eu");

  const plan = await us.run(async ({ copies }) => await copies.plan(parsePolicy(policy), SIGNAL));
  await cluster.apply(policy);
  const { tally } = await censusAt(us);
  await cluster.world.runFor(20_000);

  const nothing = { images: 0, blobs: 0, bytes: 0, diskBytes: 0, blobsToRemove: 0, bytesToRemove: 0 };
  expect(plan.regions).toEqual([
    { ...nothing, region: "eu", images: 3, blobs: 3, bytes: 1_500_000, diskBytes, durationMs: 15_000 },
    { ...nothing, region: "us" },
  ]);
  expect(tally.pendingBytes(cluster.at("eu-1").name, us.name)).toBe(1_500_000);
  expect([cluster.wanBytes("us", "eu") - before, (await censusAt(us)).tally.pendingBytes()]).toEqual([1_500_000, 0]);
});

test("copies from before a never go to an allowed region and await removal, unless another repository has them", async () => {
  const cluster = await SimCluster.start(THREE, WITHOUT_GC);
  const us = cluster.at("us-1");
  await cluster.apply({ replication: [LAZY] });
  await us.push("secret", LAYER, blob("base"));
  await us.push("open", blob("base"));

  await cluster.apply({ replication: [{ match: "secret", regions: { eu: "lazy", "*": "never" } }, LAZY] });
  await cluster.world.runFor(SETTLE_MS);

  expect(cluster.holders(LAYER)).toEqual(["eu-1", "us-1"]);
  expect((await censusAt(us)).tally.awaitingRemoval).toEqual({ blobs: 1, bytes: LAYER.length });
});

test("waiting for residency fetches the image in all allowed regions, and is refused for a barred one", async () => {
  const cluster = await SimCluster.start(THREE);
  const eu = cluster.at("eu-1");
  await cluster.apply({ replication: [{ ...LAZY, regions: { ap: "never" } }] });
  await push(eu, "app:v1", LAYER);
  const request = {
    repo: parseRepositoryName("app"),
    reference: parseReference("v1"),
    level: "resident",
    timeoutMs: 10_000,
  } as const;

  const outcome = await eu.run(
    async ({ clusterView }) => await clusterView.wait({ ...request, regions: "all" }, SIGNAL),
  );
  const barred = eu.run(
    async ({ clusterView }) => await clusterView.wait({ ...request, regions: [parseRegion("ap")] }, SIGNAL),
  );

  await expect(barred).rejects.toMatchObject({ status: 403 });
  expect([outcome.isReached, cluster.holders(LAYER)]).toEqual([true, ["eu-1", "us-1"]]);
  expect(outcome.regions.map(({ mode, level }) => `${mode} ${level}`)).toEqual([
    "lazy resident",
    "lazy resident",
    "never known",
  ]);
});
