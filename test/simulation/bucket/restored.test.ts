import { expect, test } from "vitest";
import { APP, LAYER, pullLayer, startRegion } from "./region.ts";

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
