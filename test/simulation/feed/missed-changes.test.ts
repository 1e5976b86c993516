/** A restart sweeps nothing, so it makes up for nothing that a subscriber has missed. */
import { expect, test } from "vitest";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { content, index } from "../../support/fixtures/oci-fixtures.ts";
import { manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, censusAt, EAGER, LAZY, push, SETTLE_MS, THREE, tag } from "../placement/placing.ts";

const TWO = ["eu-1", "us-1"];
const LAYER = blob("layer");
const repo = parseRepositoryName("app");
const NEARLY_FULL = 2 ** 40 - 400 * 2 ** 20;

test("an image with a damaged row holds up the copies of no other", async () => {
  const cluster = await SimCluster.start(TWO);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  await push(eu, "app:v1", LAYER);
  await cluster.world.runFor(10_000);
  // Otherwise the row would be read from memory.
  await us.stop();
  await us.start();
  await cluster.world.runFor(10_000);
  const key = keys.bytesOf(keys.registerRow({ kind: "tag", repo, tag: parseTag("v1") }));
  us.kv.apply([{ kind: "put", key, value: Buffer.from("a damaged row") }]);

  await tag(eu, "app:v2", manifestOf([LAYER]));
  await push(eu, "other:v1", blob("other"));
  await cluster.world.runFor(SETTLE_MS);

  expect(cluster.holders(blob("other"))).toEqual(TWO);
  expect((await us.run(async ({ copies }) => await copies.census.overview(SIGNAL)))?.isStale).toBe(true);
});

test("a blob that was uploaded again is copied although one of its images is deleted meanwhile", async () => {
  const cluster = await SimCluster.start(TWO);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  us.storageFaults.takenBytes = NEARLY_FULL;
  const [one, other] = [await eu.push("app", LAYER), await eu.putManifest("app", manifestOf([LAYER], "other"))];
  await eu.run(async ({ deleteBlob }) => await deleteBlob({ repo, digest: digestOf(LAYER), actor: "test" }, SIGNAL));
  await cluster.world.runFor(130_000);
  await eu.upload("app", LAYER);
  await cluster.world.runFor(10_000);

  await eu.deleteManifest("app", one < other ? one : other);
  await cluster.world.runFor(SETTLE_MS);
  await us.stop();
  us.storageFaults.takenBytes = 0;
  await us.start();
  await cluster.world.runFor(10_000);

  expect(cluster.holders(LAYER)).toEqual(TWO);
});

test("a node that was down while a rule came and went counts the copies that were evicted for it", async () => {
  const cluster = await SimCluster.start(THREE, { config: { gc: { grace: "10s", trash: "10s", interval: "5s" } } });
  const [eu, us, ap] = [cluster.at("eu-1"), cluster.at("us-1"), cluster.at("ap-1")];
  const both = { match: "**", regions: { eu: "eager", us: "eager" } } as const;
  await cluster.apply({ replication: [both] });
  await push(eu, "app:v1", LAYER);
  await cluster.world.runFor(20_000);

  await ap.stop();
  await cluster.apply({ replication: [{ ...LAZY, regions: { eu: "eager", us: "never" } }] });
  await cluster.world.runFor(200_000);
  us.storageFaults.takenBytes = NEARLY_FULL;
  await cluster.apply({ replication: [both] });
  await ap.start();
  await cluster.world.runFor(20_000);

  expect((await censusAt(ap)).tally.listed).toMatchObject([{ image: "app:v1", state: "under-replicated" }]);
});

test("the daily sweep finds the child that was pushed after its sparse index", async () => {
  const cluster = await SimCluster.start(TWO, { config: { allowSparse: true } });
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  await cluster.apply({ replication: [{ ...EAGER, tags: "v*" }, LAZY] });
  await tag(eu, "app:v1", index([content(manifestOf([LAYER]), OCI_IMAGE_MANIFEST)]).bytes);
  await cluster.world.runFor(20_000);
  await eu.push("app", LAYER);
  await cluster.world.runFor(20_000);

  for (const member of [eu, us]) await member.stop();
  await cluster.world.runFor(25 * 3_600_000);
  for (const member of [eu, us]) await member.start();
  await cluster.world.runFor(20_000);

  expect(cluster.holders(LAYER)).toEqual(TWO);
});
