import { expect, test } from "vitest";
import { UPLOAD_FREE_BYTES_MIN } from "../../../shared/limits.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { artifact, type Content, config, EMPTY, image, index, layer } from "../../support/fixtures/oci-fixtures.ts";
import { built, push, statusAt } from "../../support/simulated/exporting.ts";
import { SimCluster } from "../../support/simulated/sim-cluster.ts";
import { HUB, pullManifest } from "../upstreams/cached-image.ts";
import { leaveFree } from "./uploader.ts";

const APP = parseRepositoryName("shop/app");
const LAYER_BYTES = 100_000;
const FOLLOW = { url: HUB.url, tags: "stable" };

/** An edge that has followed `stable` through the releases. */
async function edgeAfter(releases: readonly string[], keys: object = {}) {
  const cluster = SimCluster.unstarted(["shop-1"]);
  const [hub, edge, { world }] = [cluster.upstreams.at(HUB.url), cluster.at("shop-1"), cluster];
  hub.isMeridian = true;
  const layers = new Map<string, Content>();
  /** Gives the hub an image without a tag. */
  const imageOf = (seed: string, bytes = LAYER_BYTES): Content => {
    const own = layers.getOrInsert(seed, layer(seed, bytes));
    const manifest = image({ config: config(seed), layers: [own] });
    hub.publish(APP, manifest.bytes, [config(seed).bytes, own.bytes]);
    return manifest;
  };
  const release = async ({ bytes }: Content): Promise<void> => {
    hub.publish(`${APP}:stable`, bytes);
    await world.runFor(5_000);
  };
  const stored = () =>
    [...layers].filter(([, { bytes }]) => edge.disk.image().has(digestOf(bytes))).map(([seed]) => seed);
  const leaveSpare = (bytes: number): void => leaveFree(edge, UPLOAD_FREE_BYTES_MIN + bytes);
  await edge.start({ config: { join: [], follow: FOLLOW, ...keys } });
  await world.runFor(20_000);
  for (const seed of releases) await release(imageOf(seed));
  return { hub, edge, world, imageOf, release, stored, leaveSpare };
}

test("a full edge frees what the hub has deleted before any other image", async () => {
  const { hub, edge, world, imageOf, release, stored, leaveSpare } = await edgeAfter(["r1", "r2", "r3"]);
  hub.withdraw(APP, imageOf("r2").bytes);
  await world.runFor(20_000);
  expect(stored()).toEqual(["r1", "r2", "r3"]);
  leaveSpare(LAYER_BYTES / 2);

  await release(imageOf("r4"));

  expect([stored(), (await statusAt(edge)).state]).toEqual([["r1", "r3", "r4"], "current"]);
});

test("the least recently pulled release makes room, and a rollback downloads it again", async () => {
  const { edge, world, imageOf, release, stored, leaveSpare } = await edgeAfter(["r1", "r2", "r3"], { readOnly: true });
  await pullManifest(edge, imageOf("r1").digest, APP);
  await world.runFor(6 * 60_000);
  leaveSpare(LAYER_BYTES / 2);

  await release(imageOf("r4"));
  expect(stored()).toEqual(["r1", "r3", "r4"]);

  await release(imageOf("r2"));
  expect([stored(), (await statusAt(edge)).state]).toEqual([["r1", "r2", "r4"], "current"]);
});

test("the served release stays, the status says that the disk is full, and new space is used at once", async () => {
  const { edge, world, imageOf, release, stored, leaveSpare } = await edgeAfter(["r1"]);
  leaveSpare(LAYER_BYTES / 2);

  await release(imageOf("r2"));
  await world.runFor(200_000);

  expect(stored()).toEqual(["r1"]);
  expect((await statusAt(edge)).problems).toMatchObject([{ message: expect.stringMatching(/disk (is )?full/) }]);
  leaveSpare(2 * LAYER_BYTES);
  await world.runFor(4_000);
  expect([stored(), (await statusAt(edge)).state]).toEqual([["r1", "r2"], "current"]);
});

test("a release that a client is pulling stays for five minutes", async () => {
  const { edge, world, imageOf, release, stored, leaveSpare } = await edgeAfter(["r1", "r2"]);
  await pullManifest(edge, imageOf("r1").digest, APP);
  leaveSpare(LAYER_BYTES / 2);

  await release(imageOf("r3"));
  expect(stored()).toEqual(["r1", "r2"]);

  await world.runFor(6 * 60_000);
  expect(stored()).toEqual(["r2", "r3"]);
});

test("offline, a full disk loses a replaced index, but nothing that is shared or tagged", async () => {
  const { hub, edge, world, imageOf, release, stored } = await edgeAfter([]);
  const [old, shared, next] = [imageOf("old"), imageOf("shared"), imageOf("next")];
  const [oldSignature, signature] = [artifact(old, "text/plain"), artifact(shared, "text/plain")];
  for (const { bytes } of [oldSignature, signature]) hub.publish(APP, bytes, [EMPTY.bytes]);
  hub.publish(`${APP}:debug`, imageOf("debug").bytes);
  await pullManifest(edge, "debug", APP);
  await release(index([old, shared]));
  await release(index([next, shared]));
  await world.runFor(6 * 60_000);
  expect(stored()).toEqual(["old", "shared", "next", "debug"]);
  hub.kill();

  leaveFree(edge, 0);
  await world.runFor(5_000);

  expect(stored()).toEqual(["shared", "next", "debug"]);
  await pullManifest(edge, signature.digest, APP);
  await expect(pullManifest(edge, oldSignature.digest, APP)).rejects.toMatchObject({ status: 503 });
});

test("an edge that starts offline on a full disk frees the trash, and replaced releases once the hub answers", async () => {
  const { hub, edge, world, imageOf, stored } = await edgeAfter(["r1", "r2", "r3"]);
  hub.withdraw(APP, imageOf("r2").bytes);
  await world.runFor(20_000);
  hub.kill();
  await edge.crash();
  leaveFree(edge, 0);

  await edge.start();
  await world.runFor(5_000);
  expect(stored()).toEqual(["r1", "r3"]);

  hub.mend();
  await world.runFor(40_000);
  expect(stored()).toEqual(["r3"]);
});

test("the partial download of a replaced release goes before whole images", async () => {
  const { hub, edge, world, imageOf, release, stored, leaveSpare } = await edgeAfter(["r1", "r2"]);
  hub.fault = (_, offset) => (offset > 1_200_000 ? "silent" : undefined);
  await release(imageOf("withdrawn", 1_500_000));
  await release(imageOf("r2"));
  expect(await world.run(edge.disk.staged())).toHaveLength(1);

  leaveSpare(-1);
  await world.runFor(5_000);

  expect([stored(), await world.run(edge.disk.staged())]).toEqual([["r1", "r2"], []]);
});

test("the layers that have arrived of a wanted release stay", async () => {
  const { hub, world, imageOf, release, stored, leaveSpare } = await edgeAfter(["r1", "r2"]);
  const late = layer("late", LAYER_BYTES);
  hub.fault = ({ name }) => (name === late.digest ? "silent" : undefined);
  await release(index([imageOf("early"), imageOf("late")]));

  leaveSpare(-10 * LAYER_BYTES);
  await world.runFor(5_000);

  expect(stored()).toEqual(["r2", "early"]);
});

test.for([
  ["collection is off", { follow: FOLLOW, gc: { enabled: false } }],
  ["no rule says what is wanted", { follow: { ...FOLLOW, match: "web/**" } }],
] as const)("nothing is freed while %s", async ([, keys]) => {
  const { edge, world, stored, leaveSpare } = await edgeAfter(["r1", "r2"]);
  await edge.stop();
  leaveSpare(-1);

  await edge.start({ config: { join: [], ...keys } });
  await world.runFor(5_000);

  expect(stored()).toEqual(["r1", "r2"]);
  expect(await edge.run(async ({ workers }) => workers.status().flatMap(({ lastError }) => lastError ?? []))).toEqual(
    [],
  );
});

test("an untagged image that was pushed before the node became an edge stays", async () => {
  const { edge, world, stored, leaveSpare } = await edgeAfter(["r1", "r2"]);
  await edge.stop();
  await edge.start({ config: { join: [] } });
  const own = await push(edge, APP, built("own"));
  await edge.stop();
  leaveSpare(-10 * LAYER_BYTES);

  await edge.start({ config: { join: [], follow: FOLLOW } });
  await world.runFor(5_000);

  expect(stored()).toEqual(["r2"]);
  await pullManifest(edge, own, APP);
});
