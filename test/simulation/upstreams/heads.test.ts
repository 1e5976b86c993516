/** Update watchers ask for tags by HEAD, and never pull. */
import { expect, test } from "vitest";
import { DumpedImages } from "../../../nodes/storage/backup/dumped-images.ts";
import { StoredView } from "../../../nodes/storage/rows/view.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseReference } from "../../../shared/oci/reference.ts";
import { type Member, manifestOf, SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { blob, censusAt, EAGER, SETTLE_MS } from "../placement/placing.ts";
import { APP, BLOBS, CONFIG, downloads, HUB, LAYER, pullManifest, startCache } from "./cached-image.ts";

const TWO = ["eu-1", "us-1"];
const V1 = parseReference("v1");
const DIGEST = digestOf(manifestOf(BLOBS));

async function head(member: Member, name = "v1"): Promise<string> {
  return (await member.run(async (operations) => await operations.pullManifest.head(APP, parseReference(name)))).digest;
}

async function isResident(member: Member, timeoutMs: number): Promise<boolean> {
  const request = { repo: APP, reference: V1, regions: "all", level: "resident", timeoutMs } as const;
  return (await member.run(async ({ clusterView }) => await clusterView.wait(request, SIGNAL))).isReached;
}

test.for(["v1", DIGEST])("a HEAD of %s downloads no layer, and that is no fault", async (name) => {
  const { cluster, hub } = await startCache(TWO, EAGER);
  const eu = cluster.at("eu-1");

  expect([await head(eu, name), await head(eu, name)]).toEqual([DIGEST, DIGEST]);
  await cluster.world.runFor(SETTLE_MS);

  expect(downloads(hub)).toEqual([]);
  expect((await censusAt(eu)).tally.isHealthy).toBe(true);
});

test("a tag that only HEADs have asked for moves without a download, and is not resident", async () => {
  const { cluster, hub } = await startCache(["eu-1"]);
  const eu = cluster.at("eu-1");
  await cluster.apply({ upstreams: [{ ...HUB, tagTtl: "1s" }] });
  await head(eu);
  const blobs = [CONFIG, blob("next")];
  const next = hub.publish("app:v1", manifestOf(blobs), blobs);
  await cluster.world.runFor(2_000);

  expect(await head(eu)).toBe(next);
  await cluster.world.runFor(SETTLE_MS);

  expect(downloads(hub)).toEqual([]);
  const { regions } = await eu.run(async ({ clusterView }) => await clusterView.replication(APP, V1, SIGNAL));
  expect(regions).toMatchObject([{ level: "known" }]);
});

test.for(["GET", "layer", "wait", "follow"])(
  "after a HEAD, a %s brings the whole image to every region",
  async (use) => {
    const { cluster } = await startCache(TWO, EAGER);
    const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
    for (const member of [eu, eu, us]) await head(member);

    if (use === "GET") await pullManifest(eu, DIGEST);
    if (use === "layer") await us.pull(APP, LAYER);
    if (use === "wait") expect(await isResident(us, 60_000)).toBe(true);
    if (use === "follow") {
      await cluster.apply({ upstreams: [{ ...HUB, follow: [{ match: "app" }] }], replication: [EAGER] });
    }
    await cluster.world.runFor(SETTLE_MS);

    expect(BLOBS.map((bytes) => cluster.holders(bytes))).toEqual([TWO, TWO]);
  },
);

test("a wait makes an image pullable that only a HEAD has cached", async () => {
  const eu = (await startCache(TWO)).cluster.at("eu-1");
  await head(eu);
  const request = { repo: APP, reference: V1, regions: "all", level: "pullable", timeoutMs: 20_000 } as const;

  expect(await eu.run(async ({ clusterView }) => await clusterView.wait(request, SIGNAL))).toMatchObject({
    isReached: true,
  });
});

test("a backup misses the layers of a cached image only after a GET", async () => {
  const { cluster, hub } = await startCache(["eu-1"]);
  const eu = cluster.at("eu-1");
  const incomplete = async () =>
    await eu.run(async () => await new DumpedImages(new StoredView(eu.kv)).incomplete(new Set()));
  await head(eu);
  hub.kill();
  expect(await incomplete()).toEqual([]);

  await pullManifest(eu, DIGEST);
  expect(await incomplete()).toMatchObject([{ digest: DIGEST }]);
});
