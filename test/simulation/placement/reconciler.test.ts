import { describe, expect, test } from "vitest";
import { COPY_RETRY } from "../../../nodes/cluster/placement/copy-queue.ts";
import { COPY_FREE_BYTES_MIN } from "../../../nodes/storage/blobs/reservation.ts";
import { bytesOf, UPGRADE_STATE } from "../../../nodes/storage/schema/keys.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { OCI_IMAGE_INDEX } from "../../../shared/oci/media-types.ts";
import { manifestOf, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, censusAt, descriptorOf, EAGER, LAZY, push, SETTLE_MS, THREE, tag, WITHOUT_GC } from "./placing.ts";

const LAYER = blob("layer");

describe("without a policy", () => {
  test("an image is kept where it was pushed and in one more region, which depends on the repository", async () => {
    const cluster = await SimCluster.start(THREE);
    const repos = ["a", "b", "c", "d", "e", "f"];

    for (const repo of repos) await cluster.at("eu-1").push(repo, blob(repo));
    await cluster.world.runFor(SETTLE_MS);

    expect(new Set(repos.map((repo) => cluster.holders(blob(repo)).join()))).toEqual(
      new Set(["eu-1,us-1", "eu-1,ap-1"]),
    );
  });

  test("a third region takes over when one of the two is declared dead", async () => {
    const cluster = await SimCluster.start(THREE);
    await cluster.at("eu-1").push("app", LAYER);
    await cluster.world.runFor(SETTLE_MS);

    await cluster.at("eu-1").stop();
    await cluster.world.runFor(90_000);

    expect(cluster.holders(LAYER)).toEqual(THREE);
  });

  test("an upgraded cluster copies nothing until its first policy, even when only new nodes are running", async () => {
    const cluster = await SimCluster.start(THREE);
    const [old, ...young] = [cluster.at("ap-1"), cluster.at("eu-1"), cluster.at("us-1")];
    await old.stop();
    await cluster.world.run(old.kv.commit([{ kind: "delete", key: bytesOf(UPGRADE_STATE) }]));
    await old.start();
    await cluster.world.runFor(SETTLE_MS);
    for (const member of cluster.members) await member.stop();
    for (const member of young) await member.start();

    await cluster.at("eu-1").push("app", LAYER);
    await cluster.world.runFor(10_000);
    expect(young.map(({ node }) => node.operations.placement.upgradeState.current())).toEqual(["upgraded", "upgraded"]);
    expect(cluster.holders(LAYER)).toEqual(["eu-1"]);

    await old.start();
    await cluster.world.runFor(SETTLE_MS);
    await cluster.apply({});
    await cluster.world.runFor(SETTLE_MS);
    expect(cluster.holders(LAYER)).toHaveLength(2);
  });
});

test("the region of a push fetches the layers that the client skipped or mounted", async () => {
  const cluster = await SimCluster.start(THREE);
  await cluster.apply({ replication: [LAZY] });
  await cluster.at("eu-1").push("app", LAYER);

  await tag(cluster.at("us-1"), "app:v2", manifestOf([LAYER]));
  await cluster.at("ap-1").mount("other", "app", LAYER);
  await tag(cluster.at("ap-1"), "other:v1", manifestOf([LAYER]));
  await cluster.world.runFor(SETTLE_MS);

  expect(cluster.holders(LAYER)).toEqual(THREE);
});

test.for(["before", "after"])(
  "children, referrers and cosign's tags follow their index's rule, pushed %s it",
  async (when) => {
    const cluster = await SimCluster.start(THREE);
    const eu = cluster.at("eu-1");
    const policy = { replication: [{ ...EAGER, tags: "v*" }, LAZY] };
    await cluster.apply(when === "before" ? { replication: [LAZY] } : policy);
    const [sbom, signature, other] = [blob("sbom"), blob("signature"), blob("other")];
    const child = descriptorOf(manifestOf([LAYER]));
    const index = Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType: OCI_IMAGE_INDEX, manifests: [child] }));

    await eu.push("app", LAYER);
    await tag(eu, "app:v1", index);
    await cluster.world.runFor(SETTLE_MS);
    await eu.upload("app", sbom);
    await eu.putManifest(
      "app",
      Buffer.from(JSON.stringify({ ...JSON.parse(manifestOf([sbom]).toString()), subject: child })),
    );
    await push(eu, `app:${digestOf(index).replace(":", "-")}.sig`, signature);
    await push(eu, "app:nightly", other);
    await cluster.apply(policy);
    await cluster.world.runFor(SETTLE_MS);

    expect([LAYER, sbom, signature, other].map((bytes) => cluster.holders(bytes))).toEqual([
      THREE,
      THREE,
      THREE,
      ["eu-1"],
    ]);
  },
);

test("the nodes of a region share the copies, and each blob crosses to it once", async () => {
  const cluster = await SimCluster.start(["us-1", "eu-1", "eu-2", "eu-3"]);
  await cluster.apply({ replication: [{ ...EAGER, copies: 2 }] });
  const blobs = Array.from({ length: 20 }, (_, index) => blob(`layer ${index}`));

  await cluster.at("us-1").push("app", ...blobs);
  await cluster.world.runFor(SETTLE_MS);

  const placements = new Set(blobs.map((bytes) => cluster.holders(bytes).join()));
  expect(placements).toEqual(new Set(["us-1,eu-1,eu-2", "us-1,eu-1,eu-3", "us-1,eu-2,eu-3"]));
  expect(cluster.wanBytes("us", "eu")).toBe(20_000);
});

test("copies stop before the disk is full, the node says so, and they go on when there is space", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  us.storageFaults.takenBytes = 2 ** 40 - COPY_FREE_BYTES_MIN;

  await eu.push("app", LAYER);
  await us.push("own", blob("pushes still fit"));
  await cluster.world.runFor(SETTLE_MS);
  expect(cluster.holders(LAYER)).toEqual(["eu-1"]);
  expect((await censusAt(eu)).paused).toEqual([{ node: "us-1", reason: expect.stringContaining("nearly full") }]);

  us.storageFaults.takenBytes = 0;
  await cluster.world.runFor(COPY_RETRY.maxMs);
  expect([cluster.holders(LAYER), (await censusAt(eu)).paused]).toEqual([["eu-1", "us-1"], []]);
});

test("a leaving node hands its blobs to an allowed region, although a barred one still has them", async () => {
  const cluster = await SimCluster.start(THREE, WITHOUT_GC);
  const eu = cluster.at("eu-1");
  await cluster.apply({ replication: [LAZY] });
  await eu.push("app", LAYER);
  await cluster.at("us-1").pull("app", LAYER);
  await cluster.apply({ replication: [{ ...LAZY, regions: { us: "never" } }] });

  // Too full for the policy's copies, so only the hand-over can bring it there.
  cluster.at("ap-1").storageFaults.takenBytes = 2 ** 40 - COPY_FREE_BYTES_MIN;

  await eu.run(async ({ changeMember }) => await changeMember.run(eu.name, "leave", new AbortController().signal));

  expect(cluster.holders(LAYER)).toContain("ap-1");
});

test("what a push costs in scans does not grow with the number of images", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const [eu, { kv }] = [cluster.at("eu-1"), cluster.at("us-1")];
  const { entries } = kv;
  let scans = 0;
  const counting: typeof entries = (range) => {
    scans += 1;
    return entries(range);
  };
  Object.assign(kv, { entries: counting });
  const scansOfPush = async (name: string): Promise<number> => {
    await cluster.world.runFor(10_000);
    const before = scans;
    await eu.push("app", blob(name));
    await cluster.world.runFor(70_000);
    return scans - before;
  };

  const amongFew = await scansOfPush("first");
  for (let index = 0; index < 100; index += 1) await push(eu, `app:v${index}`, blob(`layer ${index}`));

  expect(await scansOfPush("last")).toBeLessThan(amongFew + 50);
});
