import { expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, LAZY, push, THREE, tag } from "./placing.ts";

const LAYER = blob("layer", 1_000_000);

async function clusterWith(regions: number, onTimeout: "fail" | "degrade" = "fail"): Promise<SimCluster> {
  // The layer takes two seconds, which is longer than one call lasts. The bandwidth limit would make it take 1,000.
  const cluster = await SimCluster.start(THREE, { wan: { bytesPerSecond: 500_000 } });
  await cluster.apply({
    replication: [{ ...LAZY, tags: "v*", writeConcern: { regions, timeout: "10s", onTimeout } }, LAZY],
    bandwidth: [{ from: "*", to: "*", limit: "1KB/s" }],
  });
  return cluster;
}

test.for([2, 3])("a push is acknowledged when %i regions hold it, whatever the bandwidth limit", async (regions) => {
  const cluster = await clusterWith(regions);

  const warning = await push(cluster.at("eu-1"), "app:v1", LAYER);

  expect([warning, cluster.holders(LAYER).length]).toEqual([undefined, regions]);
});

test("a queued push leaves its queue before it waits for other regions", async () => {
  const cluster = await clusterWith(2);
  const member = cluster.at("eu-1");
  const name = { repo: parseRepositoryName("app"), reference: parseReference("v1"), tags: [] };
  const precondition = { oneOf: undefined, noneOf: undefined };
  const request = { ...name, bytes: manifestOf([LAYER]), contentType: undefined, precondition, actor: "test" };
  const copies: number[] = [];
  const countCopies = (): void => void copies.push(cluster.holders(LAYER).length);
  await member.upload("app", LAYER);

  await member.run(
    async ({ pushManifest }) =>
      await pushManifest.runQueued(async (commit) => await commit(request).finally(countCopies), SIGNAL),
  );
  countCopies();

  expect(copies).toEqual([1, 2]);
});

test("a tag that the rule does not match waits for nobody", async () => {
  const cluster = await clusterWith(2);

  await push(cluster.at("eu-1"), "app:nightly", LAYER);

  expect(cluster.holders(LAYER)).toEqual(["eu-1"]);
});

test.for([
  ["us-1", "cut off"],
  ["ap-1", "cut off"],
  ["us-1", "full"],
  ["ap-1", "full"],
])("another region stands in while %s is %s", async ([name = "", fault]) => {
  const cluster = await clusterWith(2);
  if (fault === "full") cluster.at(name).storageFaults.takenBytes = 2 ** 40 - 1e8;
  else cluster.isolate(cluster.at(name));

  await push(cluster.at("eu-1"), "app:v1", LAYER);

  expect(cluster.holders(LAYER)).toEqual(THREE.filter((other) => other !== name));
});

test("at the deadline a push fails with the regions that it reached, and replication continues", async () => {
  const cluster = await clusterWith(3);
  const heal = cluster.isolate(cluster.at("ap-1"));
  const [small, startedMs] = [blob("small"), cluster.world.nowMs];

  await expect(push(cluster.at("eu-1"), "app:v1", small)).rejects.toMatchObject({
    status: 503,
    message: expect.stringMatching(/; the tag was set, and replication continues$/),
    detail: { required: 3, regions: ["eu", "us"] },
  });
  expect(cluster.world.nowMs - startedMs).toBeCloseTo(10_000, -2);

  heal();
  await cluster.world.runFor(30_000);
  expect(cluster.holders(small)).toEqual(THREE);
});

test("the refusal of a push by digest, as of an index's platform, says that no tag was set", async () => {
  const cluster = await SimCluster.start(THREE);
  await cluster.apply({ replication: [{ ...LAZY, writeConcern: { regions: 2, timeout: "10s" } }] });
  const member = cluster.at("eu-1");
  cluster.isolate(member);
  await member.upload("app", LAYER);
  const manifest = manifestOf([LAYER]);

  await expect(tag(member, `app:${digestOf(manifest)}`, manifest)).rejects.toThrow(
    "; no tag was set, but the manifest can be pulled by digest, and replication continues",
  );
});

test("with degrade it succeeds with a warning", async () => {
  const cluster = await clusterWith(2, "degrade");
  cluster.isolate(cluster.at("eu-1"));

  expect(await push(cluster.at("eu-1"), "app:v1", LAYER)).toContain("in 1 of 2 regions (eu) after 10");
});
