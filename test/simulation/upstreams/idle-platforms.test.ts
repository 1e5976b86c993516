import { expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { OCI_IMAGE_INDEX } from "../../../shared/oci/media-types.ts";
import { manifestOf } from "../../support/simulated/sim-cluster.ts";
import { blob, descriptorOf, EAGER, SETTLE_MS } from "../placement/placing.ts";
import { APP, pullManifest, startCache } from "./cached-image.ts";
import { cachingRegions, pull, pullPlatform, TTL_MS } from "./caching-regions.ts";

/** Both platforms of the first release were pulled. `release` moves the tag at eu-1, and names what that fetched. */
async function afterFirstRelease() {
  const regions = await cachingRegions();
  const { world, eu, publishIndex, asked } = regions;
  const first = publishIndex("1", "1.1");
  await pull(eu);
  for (const name of [first.amd64, first.arm64]) await pullPlatform(eu, name);
  const release = async (version: string) => {
    await world.runFor(TTL_MS);
    const digests = publishIndex(version, `${version}.1`);
    asked();
    await pull(eu);
    await world.runFor(5_000);
    const requests = asked();
    const fetched = (["amd64", "arm64"] as const).filter((one) => requests.includes(`manifest ${digests[one]}`));
    return { ...digests, fetched };
  };
  return { ...regions, release };
}

test("a release brings only the platforms that a client in some region has pulled of the one before", async () => {
  const { eu, us, release } = await afterFirstRelease();
  const second = await release("2");
  await pullPlatform(eu, second.amd64);
  await pullPlatform(us, second.arm64);
  const third = await release("3");
  await pullPlatform(eu, third.amd64);
  await pullPlatform(eu, third.arm64, "metadata");

  const fourth = await release("4");

  expect([third.fetched, fourth.fetched]).toEqual([["amd64", "arm64"], ["amd64"]]);
  expect(await pull(us, fourth.arm64)).toBe(fourth.arm64);
});

test("a tag keeps its platforms over a release that nobody pulled, and while a member cannot be asked", async () => {
  const { cluster, eu, us, release } = await afterFirstRelease();
  await release("2");
  const third = await release("3");
  await pullPlatform(eu, third.amd64);
  cluster.isolate(us);

  const fourth = await release("4");

  expect([...third.fetched, ...fourth.fetched]).toEqual(["amd64", "arm64", "amd64", "arm64"]);
});

test("of the platforms whose manifests and configs were read, only that with a layer of its own read is fetched whole", async () => {
  const { cluster, hub } = await startCache(["eu-1", "us-1"], EAGER);
  const [eu, common] = [cluster.at("eu-1"), blob("common")];
  const platformOf = (name: string) =>
    [blob(`config ${name}`), common, blob(`base ${name}`), blob(`top ${name}`)] as const;
  const [amd64, arm64] = [platformOf("amd64"), platformOf("arm64")];
  const manifests = [amd64, arm64].map((blobs) => descriptorOf(manifestOf(blobs)));
  hub.publish("app:v1", Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType: OCI_IMAGE_INDEX, manifests })));
  await pullManifest(eu);
  for (const blobs of [amd64, arm64]) {
    hub.publish("app", manifestOf(blobs), blobs);
    await pullManifest(eu, digestOf(manifestOf(blobs)));
    await eu.pull(APP, blobs[0]);
  }

  for (const layer of [common, amd64[2]]) await eu.pull(APP, layer);
  await cluster.world.runFor(SETTLE_MS);

  expect([cluster.holders(amd64[3]), hub.sentBytes(arm64[2]), hub.sentBytes(arm64[3])]).toEqual([
    ["eu-1", "us-1"],
    0,
    0,
  ]);
});
