import { expect, test } from "vitest";
import { SCRUB_START_MS } from "../../../nodes/cluster/health/scrub-blobs.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { APP, LAYER, pullLayer, sizeAt, startRegion } from "./region.ts";

test("a node serves an object below its own prefix at once, although no row of its data directory lists it", async () => {
  const { cluster, bucket, owners, owner, pushAt } = await startRegion({ others: ["us-1"] });
  await owner.stop();
  const backup = owner.kv.image();
  await owner.start();
  await cluster.world.runFor(3_000);
  await pushAt(owner);
  await owner.stop();
  owner.kv.restore(backup);
  // No node can make another copy.
  bucket.faults.strike = ({ operation, key }) =>
    (operation === "put" || operation === "copy") && key.includes("blobs") ? "refused" : undefined;
  await owner.start();
  await cluster.world.runFor(3_000);
  expect(owners(LAYER)).toEqual([owner.name]);

  await cluster.at("us-1").pull(APP, LAYER);
  expect(await pullLayer(owner)).toBe("local");
});

test("a restored node replaces an object that its rows still list, without waiting for the next scrub", async () => {
  const { bucket, world, owners, owner, third, pushAt } = await startRegion();
  await pushAt(third);
  await world.runFor(2 * SCRUB_START_MS);
  await owner.stop();
  const [prefix = ""] = bucket.prefixesWith(digestOf(LAYER)).filter((one) => one.endsWith(`${owner.name}/`));
  expect(bucket.lose(prefix, digestOf(LAYER))).toBe(true);

  await owner.start();
  await world.runFor(2 * SCRUB_START_MS);

  expect(owners(LAYER)).toContain(owner.name);
});

test("while its bucket is down, a node vouches for a layer only if it has listed the bucket since its start", async () => {
  const { bucket, world, owner, pushAt } = await startRegion();
  const head = async () => await owner.run(async ({ headBlob }) => await headBlob.run(APP, digestOf(LAYER), SIGNAL));
  await pushAt(owner);
  await world.runFor(2 * SCRUB_START_MS);
  bucket.faults.strike = () => "refused";
  expect(await sizeAt(owner, LAYER)).toBe(LAYER.length);
  expect(await head()).toMatchObject({ size: LAYER.length });

  await owner.stop();
  await owner.start();
  await world.runFor(5_000);

  await expect(sizeAt(owner, LAYER)).rejects.toMatchObject({ code: "UNAVAILABLE" });
  await expect(head()).rejects.toMatchObject({ code: "BLOB_UNKNOWN" });
  bucket.faults.strike = () => undefined;
  await world.runFor(5_000);
  expect(await sizeAt(owner, LAYER)).toBe(LAYER.length);
  expect(await head()).toMatchObject({ size: LAYER.length });
});
