/** Whole nodes on links that one connection cannot fill. */

import { describe, expect, test } from "vitest";
import type { LineQuality } from "../../../cluster-sim/network/sim-line.ts";
import { Prng } from "../../../cluster-sim/prng.ts";
import { PROBE_BYTES } from "../../../nodes/cluster/membership/download-monitor.ts";
import type { ReadOptions } from "../../../nodes/ports/peers.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { sampleSeeds } from "../../support/runner/effort.ts";
import { bytesOf } from "../../support/simulated/pulling-node.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";

const MIB = 1024 * 1024;
const LARGE = bytesOf(32 * MIB);
const MEDIUM = bytesOf(6 * MIB, "medium");
/** One connection needs 16 s for the large layer. */
const LONG = { bytesPerSecond: 32 * MIB, connectionBytesPerSecond: 2 * MIB };
const LAZY: PolicyDocument = { replication: [{ match: "**", minRegions: 1 }] };
const EAGER_IN_US: PolicyDocument = { replication: [{ match: "**", regions: { eu: "eager", us: "eager" } }] };

async function start(names: readonly string[], policy = LAZY, wan: Partial<LineQuality> = LONG, config = {}) {
  const cluster = await SimCluster.start(names, { wan, config });
  await cluster.apply(policy);
  return { cluster, eu: cluster.at("eu-1"), last: cluster.at(names.at(-1) ?? "") };
}

/**
 * Records the reads that `member` answers, and the bytes that it sends. `changes` are laid over their options, and the last
 * chunk of each range waits for `hashed`.
 */
function watch(cluster: SimCluster, { node }: Member, changes: ReadOptions = {}, hashed?: Promise<unknown>) {
  const seen = {
    reads: new Array<ReadOptions>(),
    connections: cluster.network.watchBlobConnections(node.self.advertise.peer),
    bytes: 0,
  };
  cluster.network.listen(node.self, (caller) => ({
    ...node.peerService(caller),
    async *readBlob(digest, offset, signal, options = {}) {
      seen.reads.push(options);
      let bytesLeft = options.length ?? Number.POSITIVE_INFINITY;
      for await (const chunk of node.peerService(caller).readBlob(digest, offset, signal, { ...options, ...changes })) {
        bytesLeft -= chunk.length;
        if (hashed !== undefined && bytesLeft === 0) await hashed;
        seen.bytes += chunk.length;
        yield chunk;
      }
    },
  }));
  return seen;
}

async function copyInBackground({ node }: Member, blob: Buffer): Promise<void> {
  await node.peerService(node.self).keep([digestOf(blob)], SIGNAL);
}

describe("a layer from another region", () => {
  test("is pulled over many connections, and crosses the link once", async () => {
    const { cluster, eu, last } = await start(["eu-1", "us-1"]);
    await eu.push("app", LARGE);
    const seen = watch(cluster, eu);

    expect(await last.pull("app", LARGE)).toBeLessThan(2_500);

    expect(seen.connections.size).toBe(16);
    expect(seen.bytes / LARGE.length).toBeLessThan(1.05);
  });

  test.each([1, 3])("uses no more than the %i connections that are allowed", async (maxConnections) => {
    const { cluster, eu, last } = await start(["eu-1", "us-1"], LAZY, LONG, { peers: { maxConnections } });
    await eu.push("app", MEDIUM);
    const seen = watch(cluster, eu);

    expect(await last.pull("app", MEDIUM)).toBeGreaterThan(3_000 / maxConnections);

    expect(seen.connections.size).toBe(maxConnections);
  });

  test("is copied over many connections for the policy", async () => {
    const { cluster, eu } = await start(["eu-1", "us-1"], EAGER_IN_US);

    await eu.push("app", LARGE);
    await cluster.world.runFor(3_000);

    expect(cluster.holders(LARGE)).toEqual(["eu-1", "us-1"]);
  });

  test("keeps to a bandwidth limit that needs several connections", async () => {
    const bandwidth = [{ from: "eu", to: "us", limit: "8MiB/s" }];
    const { cluster, eu, last } = await start(["eu-1", "us-1"], { ...LAZY, bandwidth });
    await eu.push("app", LARGE);
    const seen = watch(cluster, eu);
    await copyInBackground(last, LARGE);
    await cluster.world.runFor(1_500);
    const before = seen.bytes;

    await cluster.world.runFor(2_000);

    expect((seen.bytes - before) / (16 * MIB)).toBeCloseTo(1, 1);
  });

  test("keeps its pieces when a client begins to wait for a background copy", async () => {
    const { cluster, eu, last } = await start(["eu-1", "us-1"]);
    await eu.push("app", LARGE);
    const seen = watch(cluster, eu);
    await copyInBackground(last, LARGE);
    await cluster.world.runFor(1_000);

    expect(await last.pull("app", LARGE)).toBeLessThan(1_500);

    expect(seen.bytes / LARGE.length).toBeLessThan(1.05);
  });

  test("trickles as one copy, however many pieces it has, while a client of another node waits", async () => {
    const { cluster, eu, last } = await start(["eu-1", "us-1"]);
    await eu.push("app", LARGE, MEDIUM);
    const seen = watch(cluster, eu);
    await copyInBackground(last, LARGE);
    await cluster.world.runFor(1_000);
    const forClient = eu.node.peerService(last.node.self).readBlob(digestOf(MEDIUM), 0, SIGNAL)[Symbol.asyncIterator]();
    await cluster.world.run(forClient.next());
    const before = seen.bytes;

    await cluster.world.runFor(1_900);

    expect(seen.bytes - before).toBeLessThanOrEqual(80 * 1024);
    expect(seen.bytes - before).toBeGreaterThan(0);
  });

  test("comes from a holder that pauses before it ends a range", async () => {
    const { cluster, eu, last } = await start(["eu-1", "us-1"]);
    await eu.push("app", LARGE);
    eu.disk.damage(digestOf(LARGE), LARGE);
    // The simulated disk hashes too fast for the reader to notice.
    const seen = watch(cluster, eu, { isPiece: false }, cluster.world.delay(4_000));

    expect(await last.pull("app", LARGE)).toBeGreaterThan(4_000);

    // The pause is not taken for dead connections, so no piece is requested again. It causes one probe of the link.
    expect(seen.reads.reduce((sum, { length = 0 }) => sum + length, 0)).toBe(LARGE.length + PROBE_BYTES);
  });

  test("is read again in one stream after a wrong digest, so that the holder finds its corrupt copy", async () => {
    const { cluster, eu, last } = await start(["eu-1", "us-1"]);
    await eu.push("app", MEDIUM);
    eu.disk.damage(digestOf(MEDIUM), Buffer.from(MEDIUM).fill(0, MIB, MIB + 10));
    const seen = watch(cluster, eu);

    await expect(last.pull("app", MEDIUM)).rejects.toThrow("wrong bytes");
    await cluster.world.runFor(5_000);

    expect(seen.reads.filter(({ length }) => length === undefined)).toHaveLength(1);
    expect(
      await eu.run(async () => await eu.node.peerService(last.node.self).have({ digests: [digestOf(MEDIUM)] }, SIGNAL)),
    ).toEqual([]);
  });
});

test("a dozen small layers, six at a time, are spread over the connections", async () => {
  // At 100 ms and 0.3 % loss, TCP carries about this much on one connection.
  const lossy = { ...LONG, connectionBytesPerSecond: MIB / 3 };
  const { cluster, eu, last } = await start(["eu-1", "us-1"], LAZY, lossy);
  const layers = Array.from({ length: 12 }, (_, index) => bytesOf(MIB, `small ${index}`));
  const manifest = parseReference(await eu.push("app", ...layers));
  await eu.push("other", MEDIUM);
  await last.pull("other", MEDIUM);
  const seen = watch(cluster, eu);

  const tookMs = await last.run(async ({ pullManifest }) => {
    const startedMs = cluster.world.nowMs;
    await pullManifest.run(parseRepositoryName("app"), manifest, {});
    await forEachConcurrently(layers, 6, async (layer) => {
      await last.pulling("app", layer);
    });
    return cluster.world.nowMs - startedMs;
  });

  // The client's own six connections to the holder would need 6 s.
  expect(tookMs).toBeLessThan(4_000);
  expect(seen.bytes / (12 * MIB)).toBeLessThan(1.05);
});

test("the only holder's layer arrives although the link has become thin since the pool grew", async () => {
  const { cluster, eu, last } = await start(["eu-1", "us-1"]);
  const earlier = LARGE.subarray(0, 16 * MIB);
  await eu.push("app", earlier, MEDIUM);
  await last.pull("app", earlier);
  cluster.network.lay(eu.name, last.name, { bytesPerSecond: 100_000 });

  await last.pull("app", MEDIUM);
  await cluster.world.runFor(1_000);

  expect(cluster.holders(MEDIUM)).toContain(last.name);
});

test("a node with a full disk lets the holder find its corrupt copy at the next pull", async () => {
  const { cluster, eu, last } = await start(["eu-1", "us-1"]);
  await eu.push("app", MEDIUM);
  eu.disk.damage(digestOf(MEDIUM), Buffer.from(MEDIUM).fill(0, MIB, MIB + 10));
  last.storageFaults.takenBytes = 2 ** 40;

  for (let pulls = 0; pulls < 2; pulls += 1) await expect(last.pull("app", MEDIUM)).rejects.toThrow("wrong bytes");
  await cluster.world.runFor(5_000);

  expect(cluster.holders(MEDIUM)).toEqual([]);
});

test("small layers stay in their batch when the search for them takes seconds, as after a partition", async () => {
  const { cluster, eu, last } = await start(["eu-1", "us-1"]);
  const layers = Array.from({ length: 20 }, (_, index) => bytesOf(1_000, `small ${index}`));
  await eu.push("app", ...layers);
  const { self, peerService } = eu.node;
  cluster.network.listen(self, (caller) => ({
    ...peerService(caller),
    have: async (...question) => {
      await cluster.world.delay(3_000);
      return await peerService(caller).have(...question);
    },
  }));

  await cluster.apply(EAGER_IN_US);
  await cluster.world.runFor(10_000);

  expect(layers.filter((layer) => !cluster.holders(layer).includes(last.name))).toHaveLength(0);
});

test("a layer from the same region takes one stream", async () => {
  const { cluster, eu, last } = await start(["eu-1", "eu-2"], { replication: [{ match: "**", minRegions: 1 }] });
  cluster.network.set(eu.name, last.name, { latencyMs: 20 });
  await cluster.world.runFor(30_000);
  const seen = watch(cluster, eu);

  await eu.push("app", MEDIUM);
  await last.pull("app", MEDIUM);

  expect([...seen.connections]).toEqual([0]);
  expect(seen.reads.filter(({ length }) => length !== undefined)).toEqual([]);
});

/** eu and us hold the layer. For ap, eu is the nearer one. */
async function twoHolders() {
  const { cluster, eu, last: ap } = await start(["eu-1", "us-1", "ap-1"], EAGER_IN_US);
  const us = cluster.at("us-1");
  cluster.network.set(ap.name, us.name, { latencyMs: 100 });
  await eu.push("app", MEDIUM);
  await cluster.world.runFor(5_000);
  return { cluster, eu, us, ap };
}

describe("a slow holder", () => {
  test("is left for one that was never measured", async () => {
    const { cluster, eu, ap } = await twoHolders();
    cluster.network.lay(eu.name, ap.name, { bytesPerSecond: 100_000 });

    expect(await ap.pull("app", MEDIUM)).toBeLessThan(10_000);
  });

  test("is returned to when the other is slower still", async () => {
    const { cluster, eu, us, ap } = await twoHolders();
    cluster.network.lay(eu.name, ap.name, { bytesPerSecond: 400_000 });
    cluster.network.lay(us.name, ap.name, { bytesPerSecond: 100_000 });

    expect(await ap.pull("app", MEDIUM)).toBeLessThan(25_000);

    expect(cluster.wanBytes("us", "ap")).toBeGreaterThan(0);
  });

  test("is kept by a background copy if a bandwidth limit makes it slow", async () => {
    const { cluster, eu, ap } = await twoHolders();
    // A limited copy is not measured, so the holder's low speed is known from a pull.
    const earlier = bytesOf(2 * MIB, "earlier");
    cluster.network.lay(eu.name, ap.name, { bytesPerSecond: 400_000 });
    await eu.push("app", earlier);
    await ap.pull("app", earlier);
    await cluster.apply({ ...EAGER_IN_US, bandwidth: [{ from: "eu", to: "ap", limit: "300KiB/s" }] });

    await copyInBackground(ap, MEDIUM);
    await cluster.world.runFor(30_000);

    expect([cluster.wanBytes("eu", "ap"), cluster.wanBytes("us", "ap")]).toEqual([earlier.length + MEDIUM.length, 0]);
  });
});

test("after a holder has found its copy corrupt, the next holder is read in pieces", async () => {
  const { cluster, eu, us, ap } = await twoHolders();
  eu.disk.damage(digestOf(MEDIUM), Buffer.from(MEDIUM).fill(0, MIB, MIB + 10));
  const seen = watch(cluster, us);

  await copyInBackground(ap, MEDIUM);
  await cluster.world.runFor(10_000);

  expect(cluster.holders(MEDIUM)).toContain("ap-1");
  expect(new Set(seen.reads.map(({ isPiece }) => isPiece))).toEqual(new Set([true]));
});

/** In the first, a large pool is abandoned on a link that has become thin. */
const SEEDS = [...new Set([147, ...sampleSeeds(3, 200)])];

test.each(SEEDS)("a pull in pieces outlasts random faults of its links (seed %i)", async (seed) => {
  const prng = new Prng(seed);
  const { cluster, eu, us, ap } = await twoHolders();
  const { network, world } = cluster;
  const faults = [
    ({ name }: Member) => network.reset(name, ap.name, prng.chance(0.5)),
    ({ name }: Member) => network.stall(name, ap.name, 4_000 * prng.fraction()),
    ({ name }: Member) => network.lay(name, ap.name, { loss: 0.1, jitterMs: 80 }),
    ({ name }: Member) => network.lay(name, ap.name, { bytesPerSecond: prng.pick([100_000, MIB]) }),
    ({ name }: Member) => network.lay(name, ap.name, { connectionBytesPerSecond: 200_000 }),
    () => network.cut(eu.name, ap.name),
  ];
  if (prng.chance(0.5)) await copyInBackground(ap, MEDIUM);
  await world.runFor(400 * prng.fraction());
  for (let count = 0; count < 6; count += 1) {
    world.after(250 + 1_000 * count * prng.fraction(), () => prng.pick(faults)(prng.pick([eu, us])));
  }

  await ap.pull("app", MEDIUM);
  await world.runFor(1_000);

  expect(cluster.holders(MEDIUM)).toContain("ap-1");
  expect(await ap.disk.staged()).toEqual([]);
});
