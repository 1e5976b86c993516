/** The rarer cases of reading a neighbour's prefix. `sources.test.ts` has the main ones. */
import { describe, expect, test } from "vitest";
import type { SimBucket } from "../../../cluster-sim/ports/sim-bucket.ts";
import { SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { DIGEST, ofLayer, RANGE, refuseWrites, TAKE_OVER_MS } from "./neighbour-layer.ts";
import { APP, CONFIG, collectAt, LAYER, ONE_COPY, pullLayer, sizeAt, startRegion } from "./region.ts";

describe("a neighbour's prefix", () => {
  test("is read once for repeated pulls", async () => {
    const { bucket, caches, owner, second, pushAt } = await startRegion();
    await pushAt(owner);
    await pullLayer(second);
    expect(caches.get(second.name)?.digests()).toEqual([DIGEST]);
    bucket.requests.length = 0;

    await pullLayer(second);

    expect([...ofLayer(bucket, "head"), ...ofLayer(bucket, "get")]).toEqual([]);
  });

  test("serves this region and others at once after its node has died, and after restarts", async () => {
    const { cluster, bucket, owners, owner, second, third, pushAt } = await startRegion({ others: ["us-1", "ap-1"] });
    await pushAt(owner);
    refuseWrites(bucket);

    await owner.crash();

    await second.pull(APP, CONFIG);
    expect([await pullLayer(second), await pullLayer(cluster.at("us-1"))]).toEqual(["local", "peer:eu"]);
    await cluster.at("us-1").crash();
    await cluster.at("ap-1").pull(APP, LAYER, RANGE);
    await third.stop();
    await third.start();
    expect(await pullLayer(third)).toBe("local");
    expect(owners(LAYER)).toEqual([owner.name]);
  });

  test("is no copy: it is not reported, pinned or promised", async () => {
    const { world, bucket, owner, second, third, pushAt } = await startRegion();
    await pushAt(owner);
    refuseWrites(bucket);
    await owner.crash();
    await world.runFor(TAKE_OVER_MS);
    await pullLayer(second);
    const peer = second.node.peerService(third.node.self);

    const answers = await world.run(
      Promise.all([
        peer.have({ repo: APP, digests: [DIGEST] }, SIGNAL),
        peer.have({ repo: APP, digests: [DIGEST], pinMs: 60_000, withSources: true }, SIGNAL),
        peer.keep([DIGEST], SIGNAL),
        peer.have({ repo: APP, digests: [DIGEST], withSources: true }, SIGNAL),
      ]),
    );

    expect(answers).toEqual([[], [], [], [{ digest: DIGEST, size: LAYER.length, isLinked: true }]]);
  });

  test("is not used where the credentials forbid it", async () => {
    const prepare = (bucket: SimBucket) => {
      bucket.faults.isOwnPrefixOnly = true;
    };
    const { world, owners, owner, second, pushAt } = await startRegion({ prepare });
    await pushAt(owner);

    expect(await pullLayer(second)).toBe("peer:eu");
    await world.runFor(1_000);
    await collectAt(second);

    expect(owners(LAYER)).toEqual([owner.name, second.name].toSorted());
  });

  test("does not keep a pull from a peer on disk while the bucket is down", async () => {
    const { cluster, bucket, second, pushAt } = await startRegion({ others: ["us-1"] });
    await pushAt(cluster.at("us-1"));
    bucket.faults.outage = "down";

    expect(await pullLayer(second)).toMatch(/^peer:/);
  });
});

describe("a layer that changes its owner", () => {
  test("is downloaded and uploaded where the server cannot copy", async () => {
    const { world, bucket, owner, second, pushAt } = await startRegion();
    await pushAt(owner);
    bucket.faults.refusesCopies = true;

    await owner.crash();
    await world.runFor(TAKE_OVER_MS);

    expect(bucket.digestKept(`${second.name}/`, DIGEST)).toBe(DIGEST);
    expect(await sizeAt(second, LAYER)).toBe(LAYER.length);
  });

  test("reaches the last node of a region", async () => {
    const { world, owner, second, third, pushAt } = await startRegion();
    await pushAt(owner);

    await owner.crash();
    await second.crash();
    await world.runFor(2 * TAKE_OVER_MS);

    expect(await sizeAt(third, LAYER)).toBe(LAYER.length);
  });

  test("does not replace an intact object that the metadata has forgotten", async () => {
    const { world, bucket, owner, second, pushAt } = await startRegion();
    await pushAt(owner);
    bucket.store(`${second.name}/blobs/sha256/${DIGEST.slice(7, 9)}/${DIGEST.slice(7)}`, LAYER);
    bucket.corrupt(`${owner.name}/`, DIGEST);

    await owner.crash();
    await world.runFor(TAKE_OVER_MS);

    expect(await sizeAt(second, LAYER)).toBe(LAYER.length);
  });

  test("repairs a lost object from the prefix of a dead node", async () => {
    const { world, bucket, owner, second, third, pushAt } = await startRegion({ rule: { copies: 2 } });
    await pushAt(owner);
    await second.crash();
    await third.crash();
    bucket.lose(`${owner.name}/`, DIGEST);

    await pullLayer(owner);
    await world.runFor(TAKE_OVER_MS);

    expect(bucket.digestKept(`${owner.name}/`, DIGEST)).toBe(DIGEST);
  });
});

describe("the disk cache gives up a neighbour's layer", () => {
  test("when it is purged", async () => {
    const { caches, owner, second, pushAt } = await startRegion();
    const digest = await pushAt(owner);
    await pullLayer(second);
    expect(caches.get(second.name)?.digests()).toEqual([DIGEST]);

    await owner.deleteManifest(APP, digest);
    await owner.run(async ({ purge }) => await purge({ target: { repo: APP, digest }, actor: "test" }, SIGNAL));

    expect(caches.get(second.name)?.digests()).toEqual([]);
  });

  test("when the region becomes never", async () => {
    const { cluster, world, caches, owner, second, pushAt } = await startRegion({ others: ["us-1"] });
    await pushAt(owner);
    await pullLayer(second);
    expect(caches.get(second.name)?.digests()).toEqual([DIGEST]);

    await cluster.apply({ replication: [{ ...ONE_COPY, regions: { eu: "never" } }] });
    await world.runFor(10_000);

    expect(caches.get(second.name)?.digests()).toEqual([]);
  });
});
