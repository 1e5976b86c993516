import { expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { APP, LAYER, pullManifest, startCache } from "./cached-image.ts";

test("a backup's metadata waits for a layer that a client has received, but that is still being stored", async () => {
  const { cluster } = await startCache(["eu-1"]);
  const eu = cluster.at("eu-1");
  eu.storageFaults.diskMs = 100;
  await pullManifest(eu);
  await eu.pull(APP, LAYER);
  const accessNow = async () => await eu.node.operations.manifestTags.accessTo(APP, digestOf(LAYER));

  const access = await eu.run(async ({ backups }) => {
    const before = await accessNow();
    await backups.metadata((await backups.begin()).id, SIGNAL);
    return [before, await accessNow()];
  });

  expect(access).toEqual(["unverified", "granted"]);
});
