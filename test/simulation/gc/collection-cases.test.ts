/** The rarer cases of collection, which take minutes of simulated time. `collection.test.ts` has the main ones. */
import { describe, expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { manifestOf, ROUND_TRIP_MS, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { push, tag } from "../placement/placing.ts";
import { BASE, BOTH, GC, LAYER, pushed, UNTIL_REMOVED_MS, withForeignLayer } from "./collected-image.ts";

describe("a blob that its image's repository has deleted, and that another has deleted and uploaded again,", () => {
  async function uploadedAgain(at: string, minRegions: number) {
    const cluster = await SimCluster.start(BOTH, { config: { gc: GC } });
    await cluster.apply({ replication: [{ match: "**", minRegions }] });
    const member = cluster.at(at);
    const remove = async (repo: string): Promise<void> => {
      const request = { repo: parseRepositoryName(repo), digest: digestOf(LAYER), actor: "test" };
      await member.run(async ({ deleteBlob }) => await deleteBlob(request, SIGNAL));
    };
    await member.push("app", BASE, LAYER);
    await member.runFor(1_000);
    await member.upload("other", LAYER);
    await remove("other");
    await member.upload("other", LAYER);
    await remove("app");
    return cluster;
  }

  test.each([
    ["other", "eu-1", ["eu-1"]],
    ["other", "us-1", ["eu-1"]],
    ["**", "eu-1", ["eu-1"]],
    ["app", "eu-1", BOTH],
  ])("with us never for %s, after uploads at %s, stays at %j", async (match, at, holders) => {
    const cluster = await uploadedAgain(at, 2);

    await cluster.apply({ replication: [{ match, regions: { us: "never" } }] });
    await cluster.world.runFor(2 * UNTIL_REMOVED_MS);

    expect(cluster.holders(LAYER)).toEqual(holders);
  });

  test.each([
    ["requires it", manifestOf([LAYER])],
    ["lists it as a foreign layer", withForeignLayer()],
  ])("keeps its only copy in a barred region if a manifest of the other repository %s", async (_, manifest) => {
    const cluster = await uploadedAgain("us-1", 1);
    const { disk, storageFaults } = cluster.at("eu-1");
    storageFaults.takenBytes = disk.reserve.freeBytes() - 1_000_000;
    await cluster.at("us-1").upload("other", BASE);
    await cluster.at("us-1").putManifest("other", manifest);

    await cluster.apply({ replication: [{ match: "other", regions: { us: "never" } }] });
    await cluster.world.runFor(2 * UNTIL_REMOVED_MS);

    expect(cluster.holders(LAYER)).toEqual(["us-1"]);
  });
});

describe("collection", () => {
  test("goes on with deletes and retention on nodes whose disks are too full for pushes", async () => {
    const { cluster, world, eu, us, image } = await pushed({ minRegions: 2 });
    const expired = Buffer.from("expired");
    await push(eu, "ci:old", expired);
    await cluster.apply({ retention: [{ match: "ci", keepFor: "60s", untagged: "1s" }] });
    await world.runFor(20_000);
    for (const { disk, storageFaults } of cluster.members) {
      storageFaults.takenBytes = disk.reserve.freeBytes();
      await disk.reserve.release();
    }
    await world.runFor(2_000);
    await expect(us.putManifest("app", manifestOf([BASE]))).rejects.toThrow("its disk is full");
    expect(cluster.holders(expired)).toEqual(BOTH);

    await us.deleteManifest("app", image);
    await world.runFor(240_000);

    expect([cluster.holders(LAYER), cluster.holders(expired)]).toEqual([[], []]);
  });
});

test("collection names a manifest whose bytes were lost with their node, and goes on once it is deleted", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1", "ap-1"], { config: { gc: GC } });
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  const deleted = await us.push("app", BASE);
  await cluster.world.runFor(1_000);
  const large = manifestOf([LAYER], "p".repeat(100_000));
  await eu.upload("app", LAYER);
  await tag(eu, "app:v1", large);
  await cluster.world.runFor(0.8 * ROUND_TRIP_MS);
  cluster.isolate(eu);
  await cluster.world.runFor(20_000);
  await us.run(async ({ changeMember }) => await changeMember.run(eu.name, "evict", SIGNAL, "admin"));
  await us.deleteManifest("app", deleted);
  await cluster.world.runFor(2 * UNTIL_REMOVED_MS);

  const { reason } = await us.run(async ({ gc }) => await gc.perform("status"));
  expect(reason).toContain(`the manifest app@${digestOf(large)} has not arrived whole`);
  expect(cluster.holders(BASE)).toContain("us-1");

  await us.deleteManifest("app", digestOf(large));
  await cluster.world.runFor(2 * UNTIL_REMOVED_MS);
  expect(cluster.holders(BASE).filter((name) => name !== eu.name)).toEqual([]);
});
