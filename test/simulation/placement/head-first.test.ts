/** What a push promises, for clients that send no manifest if their HEAD finds it. */
import { describe, expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { index } from "../../support/fixtures/oci-fixtures.ts";
import { manifestOf, ROUND_TRIP_MS, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, headBeforePush, LAZY, push, SETTLE_MS, THREE, tag } from "./placing.ts";

const LAYER = blob("layer", 100_000);
const IMAGE = manifestOf([LAYER]);
const DIGEST = digestOf(IMAGE);
const INDEX = index([{ mediaType: "application/vnd.oci.image.manifest.v1+json", digest: DIGEST, size: IMAGE.length }]);
const UNMET = "write concern not met";

async function clusterOf(names: readonly string[], onTimeout: "fail" | "degrade" = "fail"): Promise<SimCluster> {
  const cluster = await SimCluster.start(names);
  await cluster.apply({ replication: [{ ...LAZY, writeConcern: { regions: 2, timeout: "2s", onTimeout } }] });
  return cluster;
}

test.for(["comparing", "possible"] as const)(
  "a %s pusher finds neither an image nor its index at any node, also after a restart, until two regions hold it",
  async (pusher) => {
    const cluster = await clusterOf(["eu-1", "eu-2", "us-1"]);
    const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
    const names = ["app:v1", `app:${DIGEST}`, "app:all", `app:${INDEX.digest}`];
    const answers = async () =>
      await Array.fromAsync(
        cluster.members,
        async (member) => await Array.fromAsync(names, async (name) => await headBeforePush(member, name, pusher)),
      );
    // It gets the metadata, and has no room for the layer.
    us.storageFaults.takenBytes = 2 ** 40 - 1e8;
    await expect(push(eu, "app:v1", LAYER)).rejects.toThrow(UNMET);
    await expect(tag(eu, "app:all", INDEX.bytes)).rejects.toThrow(UNMET);
    const nothing = cluster.members.map(() => names.map(() => undefined));

    expect(await answers()).toEqual(nothing);
    await eu.stop();
    await eu.start();
    await cluster.world.runFor(SETTLE_MS);
    expect(await answers()).toEqual(nothing);

    us.storageFaults.takenBytes = 0;
    await cluster.world.runFor(120_000);
    expect(await answers()).toEqual(cluster.members.map(() => [DIGEST, DIGEST, INDEX.digest, INDEX.digest]));
  },
);

test("a new tag of an image that two regions hold is not found until the tag has arrived too", async () => {
  const cluster = await clusterOf(["eu-1", "us-1"]);
  const eu = cluster.at("eu-1");
  await push(eu, "app:v1", LAYER);
  cluster.isolate(cluster.at("us-1"));

  await expect(tag(eu, "app:v2", IMAGE)).rejects.toThrow(UNMET);

  expect(await headBeforePush(eu, "app:v2", "comparing")).toBeUndefined();
});

test("a holder that knows the concern to be met asks nobody, and a node that asks moves no layer", async () => {
  const cluster = await clusterOf(THREE);
  await push(cluster.at("eu-1"), "app:v1", LAYER);
  await cluster.world.runFor(SETTLE_MS);
  const holders = cluster.holders(LAYER);
  for (const member of cluster.members.slice(1)) await headBeforePush(member, "app:v1", "comparing");
  for (const member of cluster.members) cluster.isolate(member);
  const beganMs = cluster.world.nowMs;

  for (const name of holders) expect(await headBeforePush(cluster.at(name), "app:v1", "comparing")).toBe(DIGEST);
  expect(cluster.world.nowMs).toBe(beganMs);
  expect([holders.length, cluster.holders(LAYER)]).toEqual([2, holders]);
});

test("what a region has confirmed counts no longer once it is evicted", async () => {
  const cluster = await clusterOf(["eu-1", "us-1"]);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  await push(eu, "app:v1", LAYER);
  await us.crash();
  await cluster.world.runFor(60_000);
  expect(await headBeforePush(eu, "app:v1", "comparing")).toBe(DIGEST);

  await eu.run(async ({ changeMember }) => await changeMember.run(us.name, "evict", SIGNAL, "admin"));

  expect(await headBeforePush(eu, "app:v1", "comparing")).toBeUndefined();
});

test("while too few regions answer, a client that may only look for a free tag is not told that it is free", async () => {
  const cluster = await clusterOf(["eu-1", "eu-2", "us-1"]);
  await push(cluster.at("eu-1"), "app:v1", LAYER);
  await cluster.world.runFor(SETTLE_MS);
  cluster.isolate(cluster.at("us-1"));
  const neighbour = cluster.at("eu-2");

  await expect(headBeforePush(neighbour, "app:v1", "possible")).rejects.toMatchObject({ status: 503 });
  expect(await headBeforePush(neighbour, `app:${DIGEST}`, "possible")).toBeUndefined();
  expect(await headBeforePush(neighbour, "app:v1", "comparing")).toBeUndefined();
});

test("under degrade, only a certain pusher is made to push again and hear the warning", async () => {
  const cluster = await clusterOf(["eu-1", "us-1"], "degrade");
  const eu = cluster.at("eu-1");
  cluster.isolate(cluster.at("us-1"));

  expect(await push(eu, "app:v1", LAYER)).toContain(UNMET);

  expect(await headBeforePush(eu, "app:v1", "certain")).toBeUndefined();
  expect(await headBeforePush(eu, "app:v1", "possible")).toBe(DIGEST);
});

test.for(["move", "delete"])(
  "a certain pusher's unchanged image wins over an earlier %s in another region",
  async (how) => {
    const cluster = await SimCluster.start(["eu-1", "us-1"]);
    const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
    await push(us, "app:prod", LAYER);
    await cluster.world.runFor(SETTLE_MS);
    const heal = cluster.isolate(us);
    await (how === "move" ? push(eu, "app:prod", blob("other")) : eu.deleteManifest("app", DIGEST));
    await cluster.world.runFor(100);

    if ((await headBeforePush(us, "app:prod", "certain")) !== DIGEST) await push(us, "app:prod", LAYER);
    heal();
    await cluster.world.runFor(20_000);

    for (const member of [eu, us]) expect(await headBeforePush(member, "app:prod", "comparing")).toBe(DIGEST);
  },
);

describe("an image and its index, whose layer is only at another node,", () => {
  const NAMES = ["app:v1", `app:${DIGEST}`, "app:all"];
  const FOUND = [DIGEST, DIGEST, INDEX.digest];
  const NOT_FOUND = NAMES.map(() => undefined);

  async function pushedToUs() {
    const cluster = await SimCluster.start(THREE);
    await cluster.apply({ replication: [LAZY] });
    const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
    await push(us, "app:v1", LAYER);
    await tag(us, "app:all", INDEX.bytes);
    await cluster.world.runFor(SETTLE_MS);
    const answers = async () => ({
      comparing: await Array.fromAsync(NAMES, async (name) => await headBeforePush(eu, name, "comparing")),
      possible: await Array.fromAsync(NAMES, async (name) => await headBeforePush(eu, name, "possible")),
    });
    return { cluster, eu, us, answers };
  }

  test("are found without a copy of the layer, and without waiting for a third node that hangs", async () => {
    const { cluster, answers } = await pushedToUs();
    cluster.isolate(cluster.at("ap-1"));
    const beganMs = cluster.world.nowMs;

    expect(await answers()).toEqual({ comparing: FOUND, possible: FOUND });
    expect(cluster.world.nowMs - beganMs).toBeLessThan(2 * NAMES.length * 1.5 * ROUND_TRIP_MS);
    expect(cluster.holders(LAYER)).toEqual(["us-1"]);
  });

  test("are sent again by a comparing pusher while that node is down, and by a possible one once it is evicted", async () => {
    const { cluster, eu, us, answers } = await pushedToUs();
    await us.crash();
    expect(await answers()).toEqual({ comparing: NOT_FOUND, possible: FOUND });
    await cluster.world.runFor(60_000);
    expect(await answers()).toEqual({ comparing: NOT_FOUND, possible: FOUND });

    await eu.run(async ({ changeMember }) => await changeMember.run(us.name, "evict", SIGNAL, "admin"));
    expect(await answers()).toEqual({ comparing: NOT_FOUND, possible: NOT_FOUND });

    await push(eu, "app:v1", LAYER);
    expect(await answers()).toEqual({ comparing: FOUND, possible: FOUND });
  });

  test("are sent again only by a comparing pusher after somebody has deleted the layer", async () => {
    const { eu, answers } = await pushedToUs();
    const request = { repo: parseRepositoryName("app"), digest: digestOf(LAYER), actor: "test" };

    await eu.run(async ({ deleteBlob }) => await deleteBlob(request, SIGNAL));

    expect(await answers()).toEqual({ comparing: NOT_FOUND, possible: FOUND });
  });
});
