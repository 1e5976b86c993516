/** Work on many layers, at nodes whose bucket takes 30 ms for each request. */
import { expect, test } from "vitest";
import { SimDisk } from "../../../cluster-sim/ports/sim-disk.ts";
import type { BlobStore } from "../../../nodes/ports/blob-store.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { effort } from "../../support/runner/effort.ts";
import { type Member, manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";

const REPO = parseRepositoryName("app");
const LAZY = { replication: [{ match: "**", minRegions: 1 }] };

/** Starts nodes with a bucket each. As on S3, it takes three requests to find that an object is missing. */
async function onBuckets(names: readonly string[], config: object = {}) {
  const cluster = SimCluster.unstarted(names);
  const { world } = cluster;
  const latency = { requestMs: 0 };
  const buckets = new Map<Member, SimDisk>();
  const request = async <Result>(work: () => Promise<Result>, requestsIfMissing = 1): Promise<Result> => {
    await world.delay(latency.requestMs);
    const result = await work();
    if (result === undefined) await world.delay((requestsIfMissing - 1) * latency.requestMs);
    return result;
  };
  for (const member of cluster.members) {
    const objects = buckets.getOrInsert(member, new SimDisk());
    const blobStore: BlobStore = {
      ...objects.ofProcess(),
      isRemote: true,
      put: async (digest, staging) => {
        const chunks = await Array.fromAsync(staging.read({ start: 0, end: staging.size() }), (one) =>
          Buffer.from(one),
        );
        await request(async () => objects.damage(digest, Buffer.concat(chunks)));
      },
      open: async (digest) => await request(async () => await objects.open(digest), 3),
      stat: async (digest) => await request(async () => await objects.stat(digest), 3),
      stamp: async (digest) => await request(async () => await objects.stamp(digest), 3),
      remove: async (digest) => await request(async () => await objects.remove(digest)),
    };
    await member.start({ config, ports: { blobStore } });
  }
  await world.runFor(5_000);
  const objectsOf = (member: Member): SimDisk => buckets.get(member) ?? expect.unreachable();
  return { cluster, world, latency, objectsOf };
}

function layersOf(count: number): readonly Buffer[] {
  return Array.from({ length: count }, (_, index) => Buffer.from(`layer ${index}`));
}

async function pushImages(member: Member, layers: readonly Buffer[]): Promise<void> {
  for (let at = 0; at < layers.length; at += 50) await member.push(REPO, ...layers.slice(at, at + 50));
}

test.each([
  { count: effort(1_200, 10_000), requestMs: 30, heir: "has them all" },
  { count: effort(1_200, 10_000), requestMs: 30, heir: "has none" },
  { count: 600, requestMs: 400, heir: "has none" },
])(
  "a node with $count layers leaves at the first attempt, at $requestMs ms a request, if the other node $heir",
  { timeout: effort(600_000, 1_800_000) },
  async ({ count, requestMs, heir }) => {
    const { cluster, world, latency, objectsOf } = await onBuckets(["eu-1", "us-1"]);
    const [eu, us, layers] = [cluster.at("eu-1"), cluster.at("us-1"), layersOf(count)];
    if (heir === "has none") await cluster.apply(LAZY);
    await pushImages(eu, layers);
    await world.runFor(30_000);
    expect(objectsOf(us).image().size).toBe(heir === "has none" ? 0 : count);
    latency.requestMs = requestMs;

    await eu.run(async ({ changeMember }) => await changeMember.run(eu.name, "leave", SIGNAL));

    expect(new Set(objectsOf(us).image().keys())).toEqual(new Set(layers.map((layer) => digestOf(layer))));
  },
);

test("a push of 1,000 layers meets its write concern, and `wait` finds them resident", async () => {
  const { cluster, latency } = await onBuckets(["eu-1", "us-1"]);
  const [eu, layers] = [cluster.at("eu-1"), layersOf(1_000)];
  await pushImages(eu, layers);
  await cluster.apply({ replication: [{ match: "**", writeConcern: { regions: 2, onTimeout: "fail" } }] });
  latency.requestMs = 30;

  const reference = parseReference(await eu.putManifest(REPO, manifestOf(layers)));
  const request = { repo: REPO, reference, regions: "all", level: "resident", timeoutMs: 20_000 } as const;

  expect(await eu.run(async ({ clusterView }) => await clusterView.wait(request, SIGNAL))).toMatchObject({
    isReached: true,
  });
});

test("a check of the store records 600 missing objects within two seconds", async () => {
  const { cluster, world, latency, objectsOf } = await onBuckets(["eu-1"]);
  const [eu, layers] = [cluster.at("eu-1"), layersOf(600)];
  await pushImages(eu, layers);
  for (const layer of layers) await objectsOf(eu).remove(digestOf(layer));
  latency.requestMs = 30;
  const startMs = world.nowMs;

  const page = await world.run(
    eu.node.peerService(eu.node.self).checkStore({ after: undefined, isDeep: false }, SIGNAL),
  );

  expect(page.faults).toBe(600);
  expect(world.nowMs - startMs).toBeLessThan(2_000);
});

test("600 copies that the policy bans are evicted within ten seconds", async () => {
  const { cluster, world, latency, objectsOf } = await onBuckets(["eu-1", "us-1"], { gc: { grace: "2s" } });
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  await pushImages(eu, layersOf(600));
  await world.runFor(120_000);
  expect(objectsOf(us).image().size).toBe(600);
  latency.requestMs = 30;

  await cluster.apply({ replication: [{ match: "**", minRegions: 1, regions: { us: "never" } }] });
  await world.runFor(10_000);

  expect([objectsOf(eu).image().size, objectsOf(us).image().size]).toEqual([600, 0]);
});
