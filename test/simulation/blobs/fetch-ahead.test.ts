import { describe, expect, test } from "vitest";
import { HOLDERS_TTL_MS } from "../../../nodes/cluster/transfer/holder-cache.ts";
import { IMAGE_TTL_MS } from "../../../nodes/registry/fetch-ahead/recent-images.ts";
import { EVICTION_FREE_BYTES_MIN } from "../../../nodes/storage/blobs/reservation.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { type Content, config, descriptorOf, image, index, layer } from "../../support/fixtures/oci-fixtures.ts";
import { ROUND_TRIP_MS, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";

const MIB = 1024 * 1024;
const REPO = parseRepositoryName("app");
const LAZY = { replication: [{ match: "**", minRegions: 1 }] };
const LIMITED = { bandwidth: [{ from: "eu", to: "us", limit: "1MiB/s" }] };
const BLOBS = {
  config: config("app"),
  a: layer("a"),
  b: layer("b"),
  c: layer("c"),
  d: layer("d"),
  medium: layer("medium", MIB / 2),
  large: layer("large", 8 * MIB),
};
const { a, b, c, d, medium, large } = BLOBS;

/** Images are pushed in eu, and pulled in us, which is lazy. */
async function start(policy: PolicyDocument = {}, others: readonly string[] = []) {
  const cluster = await SimCluster.start(["eu-1", "us-1", ...others], { wan: { bytesPerSecond: 8 * MIB } });
  await cluster.apply({ ...LAZY, ...policy });
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  return {
    cluster,
    eu,
    us,
    push: async (layers: readonly Content[], ownConfig = BLOBS.config, fields = {}): Promise<string> => {
      for (const { bytes } of [ownConfig, ...layers]) await eu.upload(REPO, bytes);
      const digest = await eu.putManifest(REPO, image({ config: ownConfig, layers, fields }).bytes);
      await cluster.world.runFor(1_000);
      return digest;
    },
    get: async (digest: string, reader = {}): Promise<void> => {
      await us.run(async ({ pullManifest }) => await pullManifest.run(REPO, parseReference(digest), reader));
    },
    pull: async ({ bytes }: Content): Promise<number> => await us.pull(REPO, bytes),
    /** Names the blobs that us has after a while. */
    held: async (afterMs = 3_000): Promise<readonly string[]> => {
      await cluster.world.runFor(afterMs);
      const stored = us.disk.image();
      return Object.entries(BLOBS).flatMap(([name, { digest }]) => (stored.has(parseDigest(digest)) ? [name] : []));
    },
  };
}

describe("a pull in a lazy region", () => {
  test("fetches the config with the manifest, and the later layers with a layer", async () => {
    const { push, get, pull, held } = await start();

    await get(await push([a, b, c, large, medium]));
    expect(await held()).toEqual(["config"]);

    await pull(b);
    expect(await held()).toEqual(["config", "b", "c", "medium", "large"]);
  });

  test("fetches ahead after a layer that the node has", async () => {
    const { push, get, pull, held } = await start();
    const digest = await push([a, b]);
    await pull(a);

    await get(digest);
    await pull(a);

    expect(await held()).toEqual(["config", "a", "b"]);
  });

  test("of twelve small layers, one after another, takes three round trips", async () => {
    const { push, get, pull } = await start();
    const layers = Array.from({ length: 12 }, (_, at) => layer(`small ${at}`));
    await get(await push(layers));

    let tookMs = 0;
    for (const blob of [BLOBS.config, ...layers]) tookMs += await pull(blob);

    expect(tookMs).toBeLessThan(3.5 * ROUND_TRIP_MS);
  });

  test("of twelve layers of 256 KiB, one after another, keeps the link busy, and each crosses it once", async () => {
    const { cluster, push, get, pull } = await start();
    const layers = Array.from({ length: 12 }, (_, at) => layer(`small ${at}`, MIB / 4));
    await get(await push(layers));

    let tookMs = 0;
    for (const blob of layers) tookMs += await pull(blob);

    expect(tookMs).toBeLessThan(8 * ROUND_TRIP_MS);
    expect(cluster.wanBytes("eu", "us") / (3 * MIB)).toBeCloseTo(1, 2);
  });

  test("yields to the client of another repository, because its own may have left", async () => {
    const { cluster, eu, us, push, get, pull } = await start();
    const layers = Array.from({ length: 40 }, (_, at) => layer(`small ${at}`, MIB / 2));
    const other = layer("other", MIB);
    await eu.push("other", other.bytes);
    await get(await push([a, ...layers]));
    cluster.network.set(eu.name, us.name, { bytesPerSecond: MIB / 2 });
    await pull(a);
    await cluster.world.runFor(500);

    // Alone it takes 2 s, and sharing the link with the prefetches 30 s. The pieces already requested go first.
    expect(await us.pull("other", other.bytes)).toBeLessThan(10_000);
  });

  // One of the two is the layer's gateway, and the other reads through it.
  test.each(["us-1", "us-2"])("at %s keeps to the bandwidth limit for a small layer too", async (name) => {
    const { cluster, push } = await start(LIMITED, ["us-2"]);
    const reference = parseReference(await push([a, layer("small", 4 * MIB)]));
    await cluster.at(name).run(async ({ pullManifest }) => await pullManifest.run(REPO, reference, {}));
    await cluster.at(name).pull(REPO, a.bytes);

    await cluster.world.runFor(2_000);

    expect(cluster.wanBytes("eu", "us") / MIB).toBeCloseTo(2, 0);
  });

  test.each([
    ["asks a peer once for all blobs", 1_000, [4]],
    ["asks again when the answers are old", HOLDERS_TTL_MS + 1, [4, 1, 1, 1]],
  ])("%s", async (_, pauseMs, expected) => {
    const { cluster, eu, us, push, get, pull, held } = await start();
    const digest = await push([a, b, c]);
    const questions: number[] = [];
    cluster.network.listen(eu.node.self, (caller) => {
      const calls = eu.node.peerService(caller);
      const have: typeof calls.have = async (question, signal) => {
        if (question.repo !== undefined) questions.push(question.digests.length);
        return await calls.have(question, signal);
      };
      return { ...calls, have };
    });
    cluster.network.reset(us.name, eu.name, false);
    await cluster.world.runFor(5_000);

    await get(digest);
    await cluster.world.runFor(pauseMs);
    await pull(a);

    expect([await held(), questions]).toEqual([["config", "a", "b", "c"], expected]);
  });

  test("finds another holder when the located one is gone", async () => {
    const { cluster, eu, push, get, pull } = await start({}, ["ap-1"]);
    await get(await push([medium]));
    await cluster.at("ap-1").pull(REPO, medium.bytes);
    await eu.stop();

    expect(await pull(medium)).toBeLessThan(2_000);
  });

  test("has the link to itself for a large layer, and waits one round trip for the next", async () => {
    const { cluster, push, get, pull } = await start();
    await get(await push([large, medium]));
    await cluster.world.runFor(2 * HOLDERS_TTL_MS);

    await pull(large);
    expect(cluster.wanBytes("eu", "us")).toBe(BLOBS.config.bytes.length + large.bytes.length);

    await cluster.world.runFor(5);
    expect(await pull(medium)).toBeLessThan(2 * ROUND_TRIP_MS);
  });

  test("keeps to the bandwidth limit until the client asks", async () => {
    const { cluster, push, get, pull } = await start(LIMITED);
    await get(await push([a, large]));
    await pull(a);

    await cluster.world.runFor(2_000);

    expect(cluster.wanBytes("eu", "us") / MIB).toBeCloseTo(2, 0);
    expect(await pull(large)).toBeLessThan(1_500);
  });

  // One of the two is the layer's gateway, and the other reads through it.
  test.each(["us-1", "us-2"])("at %s leaves no part of a layer if the region becomes `never`", async (name) => {
    const { cluster, push } = await start(LIMITED, ["us-2"]);
    const staged = async () => (await Promise.all(cluster.members.map(async ({ disk }) => await disk.staged()))).flat();
    const reference = parseReference(await push([a, large]));
    await cluster.at(name).run(async ({ pullManifest }) => await pullManifest.run(REPO, reference, {}));
    await cluster.at(name).pull(REPO, a.bytes);
    await cluster.world.runFor(3_000);
    expect(await staged()).not.toEqual([]);

    await cluster.apply({ ...LIMITED, replication: [{ match: "app", regions: { us: "never" } }, ...LAZY.replication] });
    await cluster.world.runFor(30_000);

    expect([await staged(), cluster.holders(large.bytes)]).toEqual([[], ["eu-1"]]);
  });

  test("of a shared base fetches only what all recent images have, until a layer tells them apart", async () => {
    const { push, get, pull, held } = await start();
    await get(await push([a, b, medium]));
    await get(await push([a, b, c, d]));

    await pull(a);
    expect(await held()).toEqual(["config", "a", "b"]);

    await pull(c);
    expect(await held()).toEqual(["config", "a", "b", "c", "d"]);
  });
});

describe("nothing is fetched ahead", () => {
  test("for a HEAD, an index, or a client that inspects", async () => {
    const { eu, us, push, get, pull, held } = await start();
    const digest = await push([a, b]);

    await get(await eu.putManifest(REPO, index([image({ config: BLOBS.config, layers: [a, b] })]).bytes));
    await get(digest, { isInspecting: true });
    await us.run(async ({ pullManifest }) => await pullManifest.head(REPO, parseReference(digest)));
    await pull(a);

    expect(await held()).toEqual(["a"]);
  });

  test("for the config, a range, or a HEAD of a layer", async () => {
    const { us, push, get, pull, held } = await start();
    await get(await push([medium, b]));

    await pull(BLOBS.config);
    await us.pull(REPO, medium.bytes, { start: 0, end: 10 });
    await us.head(REPO, medium.bytes);

    expect(await held()).toEqual(["config"]);
  });

  test("for a GET that reads nothing, as when it is answered 304 or 412", async () => {
    const { us, push, get, held } = await start();
    await get(await push([a, b]));
    const plan = { firstSpan: () => undefined };

    await us.run(
      async ({ pullBlob }) => await (await pullBlob.run(REPO, parseDigest(a.digest), SIGNAL, { plan })).close(),
    );

    expect(await held()).toEqual(["config", "a"]);
  });

  test.each([
    ["is large", { ...medium, mediaType: BLOBS.config.mediaType }, [b]],
    ["is not that of an image", a, [b]],
    ["is also a layer", BLOBS.config, [BLOBS.config, b]],
  ])("if the config %s", async (_, ownConfig, layers) => {
    const { push, get, pull, held } = await start();

    await get(await push(layers, ownConfig));
    expect(await held()).toEqual([]);

    await pull(ownConfig);
    expect(await held()).not.toContain("b");
  });

  test("long after the manifest was read", async () => {
    const { cluster, push, get, pull, held } = await start();
    await get(await push([a, b]));
    await cluster.world.runFor(IMAGE_TTL_MS + 1);

    await pull(a);

    expect(await held()).toEqual(["config", "a"]);
  });

  test("for a pull from another repository", async () => {
    const { eu, us, push, get, held } = await start();
    await eu.push("other", a.bytes, b.bytes);
    await get(await push([a, b]));

    await us.pull("other", a.bytes);

    expect(await held()).toEqual(["config", "a"]);
  });

  test("that is a foreign layer", async () => {
    const { push, get, pull, held } = await start();
    const layers = [descriptorOf(a), { ...descriptorOf(b), urls: ["https://example.test/b"] }, descriptorOf(c)];
    await push([b]);
    await get(await push([a, c], BLOBS.config, { layers }));

    await pull(a);

    expect(await held()).toEqual(["config", "a", "c"]);
  });

  test("into the space that eviction keeps free", async () => {
    const { cluster, us, push, get, pull } = await start();
    await get(await push([a, medium, b]));
    us.storageFaults.takenBytes = 2 ** 40 - EVICTION_FREE_BYTES_MIN - MIB / 4;

    await pull(a);
    await cluster.world.runFor(3_000);

    expect(cluster.wanBytes("eu", "us")).toBe(BLOBS.config.bytes.length + a.bytes.length + b.bytes.length);
  });

  test.each<[string, PolicyDocument]>([
    ["the gate blocks the image", { security: [{ match: "**", unscanned: "block" }] }],
    ["the region is `never`", { replication: [{ match: "app", regions: { us: "never" } }, ...LAZY.replication] }],
  ])("once %s", async (_, policy) => {
    const { cluster, eu, push, get, pull, held } = await start(LIMITED);
    // So that holders would still send it.
    await eu.push("other", medium.bytes);
    await get(await push([a, large, medium]));
    await pull(a);

    await cluster.apply({ ...LAZY, ...policy });

    expect(await held(30_000)).not.toContain("medium");
  });
});

describe("a runtime that loads lazily", () => {
  async function startReading(policy: PolicyDocument = {}) {
    const started = await start(policy);
    await started.push([large]);
    const read = async (count: number): Promise<void> => {
      for (let at = 0; at < count; at += 1) {
        await started.us.pull(REPO, large.bytes, { start: at * MIB, end: at * MIB + 4_096 });
      }
    };
    return { ...started, read };
  }

  test("gets the layer into its region with the fourth range", async () => {
    const { read, held } = await startReading();

    await read(3);
    expect(await held()).toEqual([]);

    await read(1);
    expect(await held()).toEqual(["large"]);
  });

  test("does not wait for the copy, which keeps to the bandwidth limit", async () => {
    const { cluster, read, held } = await startReading(LIMITED);
    await read(4);

    const startedMs = cluster.world.nowMs;
    await read(2);

    expect(cluster.world.nowMs - startedMs).toBeLessThan(1_500);
    expect(await held(4_000)).toEqual([]);
    expect(await held(6_000)).toEqual(["large"]);
  });

  test("causes no copy that would take the disk's margin, until there is room", async () => {
    const { cluster, us, read, held } = await startReading();
    us.storageFaults.takenBytes = 2 ** 40 - EVICTION_FREE_BYTES_MIN - 7 * MIB;
    await read(4);
    expect(await held()).toEqual([]);
    expect(cluster.wanBytes("eu", "us")).toBe(4 * 4_096);

    us.storageFaults.takenBytes = 0;
    await read(4);
    expect(await held()).toEqual(["large"]);
  });

  test("causes no copy in a region that is barred", async () => {
    const { read, held } = await startReading({
      replication: [{ match: "**", minRegions: 1, regions: { us: "never" } }],
    });

    for (let count = 0; count < 4; count += 1) await expect(read(1)).rejects.toMatchObject({ code: "DENIED" });

    expect(await held()).toEqual([]);
  });
});
