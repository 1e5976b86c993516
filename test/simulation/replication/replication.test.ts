import { describe, expect, test } from "vitest";
import type { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import type { OpBatch, PublisherFrame } from "../../../nodes/ports/peers.ts";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { PeerError } from "../../../shared/cluster/peer-error.ts";
import { decodeOp, encodeChange } from "../../../shared/crdt/change.ts";
import { OP_CREDIT_BYTES } from "../../../shared/limits.ts";
import { imageNamed, LATEST, push, REPO } from "../../support/fixtures/metadata-fixture.ts";
import { LateKv } from "../../support/simulated/late-kv.ts";
import { contradictions, numberedCluster, startNumbered } from "../../support/simulated/numbered-cluster.ts";
import type { LivingNode, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { altered, end, pullsFrom, pushAt, shown, streamsOf } from "./replicating.ts";

/** Sets latencies like those between real regions. */
function spread(cluster: SimCluster): void {
  const [eu, us, ap] = cluster.names.map((_, index) => cluster.name(index));
  if (eu === undefined || us === undefined || ap === undefined) throw new Error("three nodes");
  cluster.network.set(eu, us, { latencyMs: 45, jitterMs: 5 });
  cluster.network.set(us, ap, { latencyMs: 100, jitterMs: 10 });
  cluster.network.set(eu, ap, { latencyMs: 80, jitterMs: 10 });
}

function pulls(node: LivingNode, from: NodeId): number {
  return pullsFrom(node, `r-${from}`);
}

/** Backs up the first of two nodes before they meet. Restored from that, it asks nobody before it writes. */
async function backedUpAlone(): Promise<{ readonly cluster: SimCluster; readonly backup: SimKv }> {
  const cluster = numberedCluster({ nodes: 2, seeds: [0] });
  await cluster.at(0).start();
  await cluster.world.runFor(1_000);
  const backup = await cluster.world.run(cluster.at(0).backUp());
  await cluster.at(1).start();
  await cluster.world.runFor(1_000);
  return { cluster, backup };
}

describe("without faults", () => {
  test("a push to any node reaches every node within a second at the latencies of three continents", async () => {
    const cluster = await startNumbered();
    spread(cluster);
    const image = imageNamed("api");

    await pushAt(cluster, 0, image);
    await cluster.world.runFor(1_000);

    expect(await shown(cluster)).toEqual([image.digest, image.digest, image.digest]);
    await end(cluster);
  });

  test("ops come from their origin and from no other node", async () => {
    const cluster = await startNumbered({ nodes: 5 });
    spread(cluster);

    for (let number = 1; number <= 30; number += 1) {
      await pushAt(cluster, number % 5, imageNamed(`image ${number}`));
      await cluster.world.runFor(70);
    }
    await cluster.world.runFor(2_000);

    const asked = cluster.living.flatMap((node) => cluster.names.map((from) => pulls(node, from)));
    expect(cluster.isLevel()).toBe(true);
    expect(Math.max(...asked)).toBe(0);
    await end(cluster);
  });

  test("a manifest that is too large for an op follows at once, and until then the tag shows its previous manifest", async () => {
    const cluster = await startNumbered();
    const small = imageNamed("small");
    const large = imageNamed("large", { annotations: { filling: "x".repeat(100_000) } });
    await pushAt(cluster, 0, small);
    await cluster.world.runFor(1_000);
    cluster.network.set(cluster.name(0), cluster.name(1), { latencyMs: 100 });
    cluster.network.set(cluster.name(0), cluster.name(2), { latencyMs: 100 });

    await pushAt(cluster, 0, large);
    await cluster.world.runFor(150);
    const early = await shown(cluster);
    await cluster.world.runFor(850);
    const late = await shown(cluster);

    expect(early).toEqual([large.digest, small.digest, small.digest]);
    expect(late).toEqual([large.digest, large.digest, large.digest]);
    await end(cluster);
  });

  test("traffic between regions is counted by kind", async () => {
    const cluster = await startNumbered({ nodes: 2 });
    const crossed = (kind: string): number => {
      const [source, target] = [`r-${cluster.name(0)}`, `r-${cluster.name(1)}`];
      return cluster.node(1).telemetry.read("meridian_wan_bytes_total", { source, target, kind });
    };
    const small = imageNamed("small");
    const large = imageNamed("large", { annotations: { filling: "x".repeat(100_000) } });

    await pushAt(cluster, 0, small);
    await cluster.world.runFor(1_000);
    const [changes, manifests] = [crossed("changes"), crossed("manifest")];
    await pushAt(cluster, 0, large);
    await cluster.world.runFor(1_000);

    expect(changes).toBeGreaterThan(small.bytes.length);
    expect(manifests).toBe(0);
    expect(crossed("manifest")).toBe(large.bytes.length);
    await end(cluster);
  });

  test("each node reports how many of its own ops the others have not acknowledged", async () => {
    const cluster = await startNumbered({ nodes: 2 });
    const [first, second] = [cluster.name(0), cluster.name(1)];
    const target = { target: `r-${second}` };
    await pushAt(cluster, 0, imageNamed("one"));
    await cluster.world.runFor(2_000);
    const level = cluster.node(0).telemetry.read("meridian_replication_pending_items", target);

    cluster.network.cut(first, second);
    await pushAt(cluster, 0, imageNamed("two"));
    await cluster.world.runFor(2_000);

    expect(level).toBe(0);
    expect(cluster.node(0).telemetry.read("meridian_replication_pending_items", target)).toBe(2);
    await end(cluster);
  });
});

test("the stream of a quarantined origin stays open, and its first push after the release arrives at once", async () => {
  const cluster = await startNumbered({ nodes: 2 });
  const reader = cluster.node(1);
  const { origin } = cluster.node(0).self;
  const merged = imageNamed("merged");
  await pushAt(cluster, 0, merged);
  await cluster.world.runFor(100);
  const dispute = { kind: "dispute", dot: { origin, seq: 1 }, told: new Uint8Array(16) } as const;
  await cluster.world.run(reader.metadata.applyRemote(dispute));
  await pushAt(cluster, 0, imageNamed("held back"));
  await cluster.world.runFor(20_000);
  const during = { streams: streamsOf(reader), shown: (await shown(cluster))[1] };
  const stalenessMs = reader.view.stalenessMs();

  await cluster.world.run(reader.metadata.release(origin));
  await pushAt(cluster, 0, imageNamed("next"));
  await cluster.world.runFor(100);

  expect([during, cluster.isLevel()]).toEqual([{ streams: 1, shown: merged.digest }, true]);
  expect(stalenessMs).toBeGreaterThanOrEqual(20_000);
  await end(cluster);
});

describe("when regions are partitioned", () => {
  test("both sides take pushes, and converge within two seconds of the heal, with the losing write kept as a conflict", async () => {
    const cluster = await startNumbered();
    spread(cluster);
    const [eu, us, ap] = [cluster.name(0), cluster.name(1), cluster.name(2)];
    cluster.network.cut(eu, ap);
    cluster.network.cut(us, ap);
    await cluster.world.runFor(60_000);
    const [west, east] = [imageNamed("west"), imageNamed("east")];

    await pushAt(cluster, 0, west);
    await cluster.world.runFor(1_000);
    await pushAt(cluster, 2, east);
    await cluster.world.runFor(1_000);
    const apart = await shown(cluster);
    cluster.network.heal(eu, ap);
    cluster.network.heal(us, ap);
    await cluster.world.runFor(2_000);

    expect(apart).toEqual([west.digest, west.digest, east.digest]);
    expect(await shown(cluster)).toEqual([east.digest, east.digest, east.digest]);
    for (const { metadata } of cluster.living) {
      const [conflict] = await cluster.world.run(metadata.reader.conflicts({ limit: 10 }));
      expect(conflict?.losers.map(({ value }) => value)).toEqual([{ kind: "tag", digest: west.digest }]);
    }
    await end(cluster);
  });

  test("ops that a node cannot get from their origin come from the next nearest node, within a second", async () => {
    const cluster = await startNumbered();
    cluster.network.cut(cluster.name(0), cluster.name(2));
    await cluster.world.runFor(20_000);
    const image = imageNamed("api");

    await pushAt(cluster, 0, image);
    await cluster.world.runFor(1_000);

    expect(await shown(cluster)).toEqual([image.digest, image.digest, image.digest]);
    expect(pulls(cluster.node(2), cluster.name(1))).toBe(1);
    await end(cluster);
  });

  test("a link that works in one direction only is treated as down", async () => {
    const cluster = await startNumbered();
    cluster.network.cutOneWay(cluster.name(0), cluster.name(2));
    await cluster.world.runFor(20_000);

    await pushAt(cluster, 0, imageNamed("api"));
    await pushAt(cluster, 2, imageNamed("web"));
    await cluster.world.runFor(1_500);

    expect(cluster.isLevel()).toBe(true);
    await end(cluster);
  });

  test("a node that was away for longer than the logs reach back catches up, and gets the next push as soon as the others", async () => {
    const cluster = await startNumbered({ opLogOpsMax: 8 });
    const away = cluster.name(2);
    await cluster.at(away).crash();
    for (let number = 1; number <= 20; number += 1) await pushAt(cluster, number % 2, imageNamed(`image ${number}`));
    await cluster.world.runFor(1_000);

    await cluster.at(away).start();
    await cluster.world.runFor(1_000);
    const isLevel = cluster.isLevel();
    await pushAt(cluster, 0, imageNamed("next"));
    await cluster.world.runFor(100);

    expect(isLevel).toBe(true);
    expect(cluster.isLevel()).toBe(true);
    await end(cluster);
  });
});

describe("when a process dies", () => {
  test("its acknowledged writes reach every node when it comes back", async () => {
    const cluster = await startNumbered({ commitMs: 20 });
    const image = imageNamed("api");

    await pushAt(cluster, 0, image);
    await cluster.at(0).crash();
    await cluster.world.runFor(5_000);
    const without = await shown(cluster);
    await cluster.at(0).start();
    await cluster.world.runFor(1_000);

    expect(without).toEqual([undefined, undefined]);
    expect(await shown(cluster)).toEqual([image.digest, image.digest, image.digest]);
    await end(cluster);
  });

  test("writes that had reached only one node reach the others while it is away", async () => {
    const cluster = await startNumbered();
    const image = imageNamed("api");
    cluster.network.cut(cluster.name(0), cluster.name(2));
    await pushAt(cluster, 0, image);
    await cluster.world.runFor(10);
    await cluster.at(0).crash();
    await cluster.world.runFor(3_000);

    expect(await shown(cluster)).toEqual([image.digest, image.digest]);
    await end(cluster);
  });

  test("a data directory that was restored from a backup is noticed before it can reuse a sequence number", async () => {
    const cluster = await startNumbered({ nodes: 2 });
    const name = cluster.name(0);
    const { origin } = cluster.node(0).self;
    await pushAt(cluster, 0, imageNamed("yesterday"));
    const backup = await cluster.world.run(cluster.at(name).backUp());
    await pushAt(cluster, 0, imageNamed("today"));
    await cluster.world.runFor(1_000);

    await cluster.at(name).restartOn(backup);
    await pushAt(cluster, 0, imageNamed("tomorrow"));
    await cluster.world.runFor(1_000);

    const { metadata } = cluster.node(0);
    expect(contradictions(cluster.node(0))).toBe(1);
    expect([metadata.upto(origin), metadata.upto(metadata.self.origin)]).toEqual([4, 2]);
    expect(cluster.isLevel()).toBe(true);
    await end(cluster, 1);
  });

  test.for([
    { many: "fewer ops than", images: ["a"] },
    { many: "as many ops as", images: ["a", "b"] },
    { many: "more ops than", images: ["a", "b", "c"] },
  ])(
    "a restored node that has written $many it lost notices when it meets a peer that has those",
    async ({ images }) => {
      const { cluster, backup } = await backedUpAlone();
      const name = cluster.name(0);
      for (const lost of ["y", "z"]) await pushAt(cluster, 0, imageNamed(lost));
      await cluster.world.runFor(1_000);
      cluster.network.cut(name, cluster.name(1));
      await cluster.at(name).restartOn(backup);
      for (const image of images) await pushAt(cluster, 0, imageNamed(image));

      cluster.healAll();
      await cluster.world.runFor(10_000);

      expect(cluster.node(0).metadata.fenceReason()?.message).toMatch(/its data directory was restored or copied$/);
      await end(cluster);
    },
  );
});

describe("while a commit stalls", () => {
  test("a peer that holds its ops does not make the writer take itself for restored", async () => {
    const cluster = await startNumbered({ nodes: 2 });
    const kv = new LateKv();
    await cluster.at(0).restartOn(kv);
    await cluster.world.runFor(10_000);
    const stall = Promise.withResolvers<undefined>();
    kv.stall = stall.promise;
    const pushed = push(cluster.node(0).metadata, imageNamed("early"));
    await cluster.world.runFor(100);
    await cluster.world.run(cluster.node(1).probeMiss.manifest(REPO, { kind: "tag", tag: LATEST }));
    await cluster.world.runFor(2_000);
    expect(cluster.living.map(({ metadata }) => metadata.upto(cluster.node(0).self.origin))).toEqual([0, 2]);

    stall.resolve(undefined);
    await cluster.world.run(pushed);
    await cluster.world.runFor(100);

    expect([contradictions(cluster.node(0)), cluster.node(0).metadata.fenceReason()]).toEqual([0, undefined]);
    await end(cluster);
  });

  test("a batch that is then refused explains nothing, and a peer's word is judged before the next write", async () => {
    const { cluster, backup } = await backedUpAlone();
    const [restored, peer] = [cluster.name(0), cluster.name(1)];
    await pushAt(cluster, 0, imageNamed("forgotten"));
    await cluster.world.runFor(1_000);
    await cluster.at(restored).shutDown();
    const kv = new LateKv();
    kv.restore(backup.image());
    cluster.at(restored).putBack(kv);
    cluster.network.cut(restored, peer);
    await cluster.at(restored).start();
    const node = cluster.at(restored).process;
    await cluster.world.runFor(1_000);
    const stall = Promise.withResolvers<undefined>();
    kv.stall = stall.promise;
    kv.isFull = true;
    const pushed = push(cluster.node(0).metadata, imageNamed("new")).catch(() => undefined);
    cluster.healAll();
    await cluster.world.runFor(10_000);
    expect([contradictions(node), node.metadata.fenceReason()]).toEqual([0, undefined]);

    kv.isFull = false;
    const next = push(cluster.node(0).metadata, imageNamed("next")).catch(() => undefined);
    stall.resolve(undefined);
    await cluster.world.run(Promise.all([pushed, next]));

    // Had the next write come first, it would have reused a sequence number, and the node would be fenced.
    expect([contradictions(node), node.metadata.fenceReason()]).toEqual([1, undefined]);
    expect(node.metadata.upto(node.metadata.self.origin)).toBe(2);
    await end(cluster, 1);
  });
});

describe("when a peer sends invalid data", () => {
  /** Pushes to the first node, whose frames to the second go through `wrong`, and to the third. */
  async function secondNodeFacing(
    wrong: (frame: PublisherFrame) => PublisherFrame,
    isRepaired: () => boolean,
  ): Promise<{ readonly cluster: SimCluster; readonly streams: () => number }> {
    let streams = 0;
    const cluster = numberedCluster({
      wrapPeers: (peers, { node }) =>
        altered(peers, (frames, address) => {
          if (node !== "n2" || address !== "n1.test:7000") return frames;
          streams += 1;
          return mapped(frames, (frame) => (isRepaired() ? frame : wrong(frame)));
        }),
    });
    // Otherwise the second node would get from the third what it refuses from the first.
    cluster.network.cut(cluster.name(0), cluster.name(2));
    for (const name of cluster.names) await cluster.at(name).start();
    await cluster.world.runFor(1_000);
    await pushAt(cluster, 0, imageNamed("from n1"));
    await pushAt(cluster, 2, imageNamed("from n3"));
    return { cluster, streams: () => streams };
  }

  async function* mapped(
    frames: AsyncIterable<PublisherFrame>,
    map: (frame: PublisherFrame) => PublisherFrame,
  ): AsyncGenerator<PublisherFrame, void> {
    for await (const frame of frames) yield map(frame);
  }

  function withBatch(frame: PublisherFrame, change: (batch: OpBatch) => Partial<OpBatch>): PublisherFrame {
    return frame.kind === "ops" ? { ...frame, batch: { ...frame.batch, ...change(frame.batch) } } : frame;
  }

  /** Returns the same op with another actor: well-formed, but not what its origin wrote. */
  function forged(bytes: Uint8Array): Uint8Array {
    const op = decodeOp(bytes);
    const versions = op.register.versions.map((version) => ({
      ...version,
      author: { ...version.author, actor: "mallory" },
    }));
    return encodeChange({ ...op, register: { ...op.register, versions } });
  }

  const CASES: readonly {
    readonly what: string;
    readonly reason: string;
    readonly wrong: (frame: PublisherFrame) => PublisherFrame;
  }[] = [
    {
      what: "bytes that are no op",
      reason: "chain",
      wrong: (frame) => withBatch(frame, ({ ops }) => ({ ops: ops.map(() => Uint8Array.of(9, 9, 9)) })),
    },
    {
      what: "an op under another number",
      reason: "chain",
      wrong: (frame) => withBatch(frame, ({ ops }) => ({ ops: ops.toReversed() })),
    },
    {
      what: "an op whose sender says no chain",
      reason: "chain",
      wrong: (frame) => withBatch(frame, () => ({ base: new Uint8Array() })),
    },
    {
      what: "another op than its origin wrote",
      reason: "chain",
      wrong: (frame) => withBatch(frame, ({ ops }) => ({ ops: ops.map(forged) })),
    },
  ];

  test.each(CASES)("$what is refused, counted and requested again, with growing pauses", async ({ reason, wrong }) => {
    let isRepaired = false;
    const { cluster, streams } = await secondNodeFacing(wrong, () => isRepaired);
    const before = streams();

    await cluster.world.runFor(20_000);
    const { metadata, telemetry } = cluster.node(1);
    const refused = telemetry.read("meridian_replication_refused_total", { reason });
    const held = metadata.versionVector();
    isRepaired = true;
    await cluster.runUntil(() => cluster.isLevel(), 30_000);

    // Opened again after 1, 2, 4 and 8 seconds; the first stream was refused at once.
    expect(streams() - before).toBe(5);
    expect(refused).toBe(5);
    expect(held.upto(cluster.node(0).self.origin)).toBe(0);
    expect(held.upto(cluster.node(2).self.origin)).toBe(2);
    expect(cluster.isLevel()).toBe(true);
    await end(cluster);
  });

  test("a stream that cannot be parsed does not count as a broken link: the peer stays reachable", async () => {
    const failure = new PeerError("failed", "the peer's answer is malformed");
    const { cluster, streams } = await secondNodeFacing(
      (frame) => {
        if (frame.kind === "ops") throw failure;
        return frame;
      },
      () => false,
    );
    const before = streams();
    let changes = 0;
    cluster.node(1).directory.onChanged(() => {
      changes += 1;
    });

    await cluster.world.runFor(20_000);

    expect(changes).toBe(0);
    expect(streams() - before).toBe(4);
    await end(cluster);
  });

  test("a publisher that sends more than it was granted is cut off", async () => {
    async function* overrunning(frames: AsyncIterable<PublisherFrame>): AsyncGenerator<PublisherFrame, void> {
      for await (const frame of frames) {
        yield withBatch(frame, () => ({ ops: [new Uint8Array(OP_CREDIT_BYTES)] }));
        yield frame;
      }
    }
    const cluster = numberedCluster({ wrapPeers: (peers) => altered(peers, overrunning) });
    for (const name of cluster.names) await cluster.at(name).start();
    await cluster.world.runFor(1_000);

    await pushAt(cluster, 0, imageNamed("api"));
    await cluster.world.runFor(500);

    expect(cluster.node(1).telemetry.fieldsOf("could not store what a peer sent")).toContainEqual({
      peer: "n1",
      reason: "malformed",
      problem: "a publisher sends more than it was granted",
    });
    await end(cluster);
  });

  test("repeated batches and batches beyond a gap do no harm", async () => {
    const cluster = numberedCluster({
      wrapPeers: (peers) => altered(peers, (frames) => hiccuping(frames)),
    });
    for (const name of cluster.names) await cluster.at(name).start();
    await cluster.world.runFor(1_000);
    for (let number = 1; number <= 40; number += 1) {
      await pushAt(cluster, number % 3, imageNamed(`image ${number}`));
      await cluster.world.runFor(40);
    }
    await cluster.world.runFor(3_000);

    expect(cluster.isLevel()).toBe(true);
    await end(cluster);
  });

  /** Repeats every second frame and swallows every fifth. */
  async function* hiccuping(frames: AsyncIterable<PublisherFrame>): AsyncGenerator<PublisherFrame, void> {
    let count = 0;
    for await (const frame of frames) {
      count += 1;
      if (count % 5 === 0) continue;
      yield frame;
      if (count % 2 === 0) yield frame;
    }
  }
});

describe("a manifest that is too large for its op", () => {
  const LARGE = imageNamed("large", { annotations: { filling: "x".repeat(100_000) } });

  /** Starts three nodes. The content that the third reads from the first goes through `change`. */
  async function facing(change: (chunks: AsyncIterable<Uint8Array>) => AsyncIterable<Uint8Array>): Promise<SimCluster> {
    const cluster = numberedCluster({
      wrapPeers: (peers, { node }) => ({
        dial: (address) => {
          const link = peers.dial(address);
          if (node !== "n3" || address !== "n1.test:7000") return link;
          return { ...link, readBlob: (digest, offset, signal) => change(link.readBlob(digest, offset, signal)) };
        },
      }),
    });
    for (const name of cluster.names) await cluster.at(name).start();
    await cluster.world.runFor(1_000);
    return cluster;
  }

  async function* flipped(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void> {
    for await (const chunk of chunks) yield chunk.with(0, (chunk[0] ?? 0) ^ 1);
  }

  async function* endless(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void> {
    yield* chunks;
    while (true) yield new Uint8Array(1_000_000);
  }

  async function* broken(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void> {
    for await (const chunk of chunks) {
      yield chunk.subarray(0, 10);
      throw new PeerError("unreachable", "the link is gone");
    }
  }

  test.each([
    { what: "sends wrong bytes (CVE-2026-85747)", change: flipped, isMismatch: true },
    { what: "never ends", change: endless, isMismatch: false },
    { what: "breaks off", change: broken, isMismatch: false },
  ])("comes from another holder when its origin $what", async ({ change, isMismatch }) => {
    const cluster = await facing(change);

    await pushAt(cluster, 0, LARGE);
    await cluster.world.runFor(1_000);

    expect(await shown(cluster)).toEqual([LARGE.digest, LARGE.digest, LARGE.digest]);
    const counted = cluster.node(2).telemetry.read("meridian_blob_mismatches_total", { source: "r-n1" });
    expect(counted > 0).toBe(isMismatch);
    await end(cluster);
  });

  test("is waited for while no holder can be reached, and fetched once one can", async () => {
    const cluster = await startNumbered();
    const [first, third] = [cluster.name(0), cluster.name(2)];
    await pushAt(cluster, 0, LARGE);
    // By then the op has been sent, but not the bytes.
    await cluster.world.runFor(5);
    await cluster.at(first).crash();
    await cluster.world.runFor(30_000);
    const meanwhile = await shown(cluster);

    await cluster.at(first).start();
    await cluster.world.runFor(1_000);

    expect(meanwhile).toEqual([undefined, undefined]);
    expect(await shown(cluster)).toEqual([LARGE.digest, LARGE.digest, LARGE.digest]);
    expect(cluster.node(2).metadata.self.node).toBe(third);
    await end(cluster);
  });
});

describe("before a 404", () => {
  test("the nearest peers are asked once, in one round trip, and their answer is kept", async () => {
    const cluster = numberedCluster({ wrapPeers: (peers) => altered(peers, headsOnly) });
    for (const name of cluster.names) await cluster.at(name).start();
    await cluster.world.runFor(1_000);
    const image = imageNamed("api");
    await pushAt(cluster, 0, image);
    const { probeMiss, metadata, telemetry } = cluster.node(1);
    const tag = { kind: "tag", tag: LATEST } as const;

    const found = await cluster.world.run(
      Promise.all([probeMiss.manifest(REPO, tag), probeMiss.manifest(REPO, tag), probeMiss.manifest(REPO, tag)]),
    );

    expect(found.map(({ isFound }) => isFound)).toEqual([true, true, true]);
    expect((await cluster.world.run(metadata.reader.tag(REPO, LATEST)))?.digest).toBe(image.digest);
    expect(telemetry.read("meridian_miss_probes_total", { kind: "manifest", result: "found" })).toBe(1);
    await end(cluster);
  });

  test("peers that do not answer cost no more than two seconds", async () => {
    const cluster = await startNumbered();
    cluster.network.cut(cluster.name(0), cluster.name(1));
    cluster.network.cut(cluster.name(2), cluster.name(1));
    const startedMs = cluster.world.nowMs;

    const found = await cluster.world.run(cluster.node(1).probeMiss.manifest(REPO, { kind: "tag", tag: LATEST }));

    expect(found).toMatchObject({ isFound: false, unanswered: { length: 2 } });
    expect(cluster.world.nowMs - startedMs).toBeLessThanOrEqual(2_000);
    await end(cluster);
  });

  async function* headsOnly(frames: AsyncIterable<PublisherFrame>): AsyncGenerator<PublisherFrame, void> {
    for await (const frame of frames) if (frame.kind === "heads" && frame.held.entries().length === 0) yield frame;
  }
});
