import { describe, expect, test } from "vitest";
import { SimClock } from "../../../../cluster-sim/ports/sim-clock.ts";
import { SimKv } from "../../../../cluster-sim/ports/sim-kv.ts";
import { SimTimers } from "../../../../cluster-sim/ports/sim-timers.ts";
import { World } from "../../../../cluster-sim/world.ts";
import { HEARTBEAT_PERIOD_MS_MAX, Publish } from "../../../../nodes/cluster/replication/publish.ts";
import { LatestMailbox } from "../../../../nodes/cluster/runtime/latest.ts";
import type { NodeInfo, PublisherFrame, SubscriberFrame } from "../../../../nodes/ports/peers.ts";
import { REFUSED_RETRY_MS_MAX } from "../../../../nodes/protocol/replication/replication.ts";
import type { Metadata } from "../../../../nodes/storage/metadata/metadata.ts";
import {
  type Origin,
  parseClusterId,
  parseNodeId,
  parseOrigin,
  parseRegion,
} from "../../../../shared/cluster/identity.ts";
import { VersionVector } from "../../../../shared/crdt/version-vector.ts";
import { unreachable } from "../../../../shared/invariant.ts";
import { OP_CREDIT_BYTES, PEERS_MAX } from "../../../../shared/limits.ts";
import { imageNamed, openMetadata, push } from "../../../support/fixtures/metadata-fixture.ts";
import { Recorded } from "../../../support/simulated/pulling-node.ts";

const FOLLOWER: NodeInfo = {
  cluster: parseClusterId("test"),
  node: parseNodeId("us-1"),
  region: parseRegion("us"),
  origin: parseOrigin("bbbbbbbbbbbbbbbb"),
  boot: 1,
  nonce: "00000000000000f0",
  protocol: { min: 1, max: 1 },
  advertise: { registry: "http://us:5000", peer: "us:7000" },
  version: "1",
};

/** A frame in a few words, and when it arrived. */
type Told = { readonly atMs: number; readonly frame: string };

/** A publisher and one follower, which records what arrives and when. */
class Stream {
  readonly world = new World();
  readonly telemetry = new Recorded();
  readonly told: Told[] = [];
  readonly #acks = new LatestMailbox<SubscriberFrame>();
  readonly #leaving = new AbortController();
  #metadata: Metadata | undefined;
  #publish: Publish | undefined;
  listeners = 0;
  reads = 0;
  /** Age of what the publisher knows of other origins. */
  readonly closedAgoMs = new Map<Origin, number>();
  ended: Promise<void> = Promise.resolve();

  get metadata(): Metadata {
    if (this.#metadata === undefined) throw new Error("not open");
    return this.#metadata;
  }

  get publish(): Publish {
    if (this.#publish === undefined) throw new Error("not open");
    return this.#publish;
  }

  /** Opens a store with `images` images, of two ops each, whose log keeps `opLogOpsMax` ops. */
  static async open(images: number, opLogOpsMax = 1_000): Promise<Stream> {
    const stream = new Stream();
    const clock = new SimClock(stream.world);
    const metadata = await stream.world.run(openMetadata(new SimKv(), "eu", { clock, opLogOpsMax }));
    stream.#metadata = metadata;
    for (let image = 1; image <= images; image += 1) await stream.push(`image ${image}`);
    stream.#publish = new Publish({
      metadata: {
        self: metadata.self,
        versionVector: (rangesMax) => metadata.versionVector(rangesMax),

        upto: (origin) => metadata.upto(origin),
        chain: (origin) => metadata.chain(origin),
        opsFrom: async (origin, seq) => {
          stream.reads += 1;
          return await metadata.opsFrom(origin, seq);
        },
        onCommitted: (listener) => {
          stream.listeners += 1;
          const stop = metadata.onCommitted(listener);
          return () => {
            stream.listeners -= 1;
            stop();
          };
        },
      },
      clock,
      timers: new SimTimers(stream.world),
      telemetry: stream.telemetry,
      closedAgoMs: (origin) => stream.closedAgoMs.get(origin),
    });
    return stream;
  }

  async push(name: string): Promise<void> {
    await this.world.run(push(this.metadata, imageNamed(name)));
  }

  /** The follower takes `pauseMs` for each frame. */
  follow(pauseMs = 0): void {
    const timers = new SimTimers(this.world);
    const read = async (): Promise<void> => {
      for await (const frame of this.publish.frames(FOLLOWER, this.#acks, this.#leaving.signal)) {
        this.told.push({ atMs: this.world.nowMs, frame: this.#inWords(frame) });
        if (pauseMs > 0) await timers.sleep(pauseMs);
      }
    };
    this.ended = read();
  }

  /** Adds other followers, who hold nothing. Resolves when their streams have ended. */
  async crowd(count: number): Promise<void> {
    const others = Array.from({ length: count }, async () => {
      const acks = new LatestMailbox<SubscriberFrame>();
      acks.put({ kind: "ack", held: new VersionVector() });
      await Array.fromAsync(this.publish.frames(FOLLOWER, acks, new AbortController().signal));
    });
    await Promise.all(others);
  }

  /** The time between each frame and the next. */
  get pausesMs(): readonly number[] {
    return this.told.slice(1).map(({ atMs }, index) => atMs - (this.told[index]?.atMs ?? 0));
  }

  acknowledge(upto: number): void {
    const held = new VersionVector();
    held.advance(this.metadata.self.origin, upto);
    this.#acks.put({ kind: "ack", held });
  }

  say(frame: SubscriberFrame): void {
    this.#acks.put(frame);
  }

  /** Pushes at another node, and brings its ops here. */
  async bring(other: Metadata, name: string): Promise<void> {
    await this.world.run(push(other, imageNamed(name)));
    const batch = await this.world.run(other.opsFrom(other.self.origin, this.metadata.upto(other.self.origin) + 1));
    if (batch === undefined) throw new Error("nothing was pushed");
    await this.world.run(this.metadata.applyRemote({ kind: "ops", batch }));
  }

  /** The frames in words, without heartbeats. */
  get news(): readonly string[] {
    return this.told.map(({ frame }) => frame).filter((frame) => !frame.startsWith("heartbeat"));
  }

  leave(): void {
    this.#leaving.abort(new Error("enough"));
  }

  hangUp(): void {
    this.#acks.close();
  }

  #inWords(frame: PublisherFrame): string {
    switch (frame.kind) {
      case "heads": {
        const ranges = frame.held.entries().flatMap(({ beyond }) => beyond).length;
        return `heads ${frame.held.upto(this.metadata.self.origin)}${ranges === 0 ? "" : ` and ${ranges} ranges`}`;
      }
      case "heartbeat": {
        const hash = frame.hash === undefined ? "" : " with hash";
        return `heartbeat of ${frame.closedAgoMs === undefined ? "?" : Math.round(frame.closedAgoMs)} ms${hash}`;
      }
      case "lost":
        return `lost ${frame.origin === this.metadata.self.origin ? "own" : frame.origin}`;
      case "ops": {
        const whose = frame.batch.origin === this.metadata.self.origin ? "" : `${frame.batch.origin} `;
        return `ops ${whose}${frame.batch.from} to ${frame.batch.from + frame.batch.ops.length - 1}`;
      }
      default:
        return unreachable(frame);
    }
  }
}

describe("a publisher", () => {
  test("sends nothing before the follower has said what it holds", async () => {
    const stream = await Stream.open(2);
    stream.follow();

    await stream.world.runFor(5_000);
    const before = [...stream.told];
    stream.acknowledge(2);
    await stream.world.runFor(1);

    expect(before).toEqual([]);
    expect(stream.news).toEqual(["heads 4", "ops 3 to 4"]);
  });

  test("gives up on a follower that never says what it holds", async () => {
    const stream = await Stream.open(1);
    stream.follow();

    await stream.world.run(stream.ended);

    expect(stream.world.nowMs).toBe(10_000);
    expect(stream.listeners).toBe(0);
  });

  test("sends an op as soon as it is durable, and the hash of its state every 250 ms while that changes", async () => {
    const stream = await Stream.open(0);
    stream.acknowledge(0);
    stream.follow();
    await stream.world.runFor(1_100);
    await stream.push("one");
    await stream.world.runFor(100);
    await stream.push("two");
    await stream.world.runFor(300);

    expect(stream.told.filter(({ atMs }) => atMs >= 1_100)).toEqual([
      { atMs: 1_100, frame: "ops 1 to 2" },
      { atMs: 1_200, frame: "ops 3 to 4" },
      { atMs: 1_250, frame: "heartbeat of 0 ms with hash" },
      { atMs: 1_500, frame: "heartbeat of 0 ms with hash" },
    ]);
  });

  test("sends its heads first, and later only the changed ones, and only when asked", async () => {
    const stream = await Stream.open(1);
    stream.acknowledge(2);
    stream.follow();
    await stream.world.runFor(1_500);
    await stream.push("one");
    stream.say({ kind: "ask" });
    await stream.world.runFor(10);

    expect(stream.news).toEqual(["heads 2", "ops 3 to 4", "heads 4"]);
  });

  test("tells only the last of many ranges while commits come, and only once, and all when they pause", async () => {
    const stream = await Stream.open(0);
    stream.acknowledge(0);
    stream.follow();
    await stream.world.runFor(10);
    const beyond = Array.from({ length: 1_500 }, (_, index) => ({ from: 2 * index + 2, to: 2 * index + 2 }));
    const held = VersionVector.from([{ origin: parseOrigin("cccccccccccccccc"), upto: 0, beyond }]);

    await stream.world.run(stream.metadata.applyRemote({ kind: "end", held, chains: new Map() }));
    await stream.world.runFor(900);
    const whileCommitsCome = stream.news;
    await stream.world.runFor(900);

    expect(whileCommitsCome).toEqual(["heads 0", "heads 0 and 1000 ranges"]);
    expect(stream.news).toEqual([...whileCommitsCome, "heads 0 and 1500 ranges"]);
  });

  test("says once that its log no longer has what the follower needs, and continues when the follower has caught up", async () => {
    const stream = await Stream.open(10, 6);
    stream.acknowledge(3);
    stream.follow();

    await stream.world.runFor(5_000);
    const told = stream.news;
    stream.acknowledge(20);
    await stream.push("next");
    await stream.world.runFor(1);

    expect(told).toEqual(["heads 20", "lost own"]);
    expect(stream.news.at(-1)).toBe("ops 21 to 22");
  });

  test("relays the ops of the requested origins, and of no others", async () => {
    const stream = await Stream.open(1);
    const [us, ap] = [
      await stream.world.run(openMetadata(new SimKv(), "us")),
      await stream.world.run(openMetadata(new SimKv(), "ap")),
    ];
    stream.say({ kind: "want", wanted: [{ origin: us.self.origin, after: 2 }] });
    stream.acknowledge(0);
    await stream.bring(us, "seen");
    stream.follow();
    await stream.bring(us, "new");
    await stream.bring(ap, "other");
    await stream.push("own");
    await stream.world.runFor(10);

    // Of all other origins it sends only heads, even unasked when there are few.
    expect(stream.news).toEqual(["heads 2", `ops ${us.self.origin} 3 to 4`, "heads 4"]);
  });

  test("vouches for relayed ops only as far as others vouch for them, and never for ops that it has not sent", async () => {
    const stream = await Stream.open(0);
    const us = await stream.world.run(openMetadata(new SimKv(), "us"));
    const wanted = [us.self.origin, stream.metadata.self.origin].map((origin) => ({ origin, after: 0 }));
    stream.say({ kind: "want", wanted });
    stream.acknowledge(0);
    stream.follow();
    await stream.world.runFor(1_050);
    stream.closedAgoMs.set(us.self.origin, 700);
    await stream.world.runFor(1_000);

    expect(stream.told.map(({ frame }) => frame)).toEqual([
      "heads 0",
      "heartbeat of ? ms with hash",
      "heartbeat of 700 ms with hash",
    ]);
  });

  test("tells all that it holds before it first vouches for relayed ops, which may follow those of sealed origins", async () => {
    const stream = await Stream.open(0);
    const us = await stream.world.run(openMetadata(new SimKv(), "us"));
    stream.say({ kind: "want", wanted: [{ origin: us.self.origin, after: 0 }] });
    stream.acknowledge(0);
    stream.follow();
    await stream.world.runFor(50);
    // More than it would tell unasked.
    for (let sealed = 0; sealed < 9; sealed += 1) {
      await stream.bring(await stream.world.run(openMetadata(new SimKv(), "us", { seed: sealed })), `image ${sealed}`);
    }
    await stream.world.runFor(2_000);
    stream.told.length = 0;
    stream.closedAgoMs.set(us.self.origin, 700);
    await stream.world.runFor(1_000);

    expect(stream.told.slice(0, 2).map(({ frame }) => frame)).toEqual(["heads 0", "heartbeat of 700 ms with hash"]);
  });

  test("continues to vouch for relayed ops while its heads change all the time", async () => {
    const stream = await Stream.open(0);
    const us = await stream.world.run(openMetadata(new SimKv(), "us"));
    const ap = await stream.world.run(openMetadata(new SimKv(), "ap"));
    stream.say({ kind: "want", wanted: [{ origin: us.self.origin, after: 0 }] });
    stream.acknowledge(0);
    stream.closedAgoMs.set(us.self.origin, 700);
    stream.follow();
    for (let image = 0; image < 40; image += 1) {
      await stream.world.runFor(100);
      await stream.bring(ap, `image ${image}`);
    }

    const vouched = stream.told.filter(({ frame }) => frame.startsWith("heartbeat of 700 ms"));
    expect(vouched.length).toBeGreaterThanOrEqual(3);
  });

  test("sends no more than its credit allows, and then only heartbeats", async () => {
    const stream = await Stream.open(0);
    stream.acknowledge(0);
    stream.follow();
    const image = "x".repeat(30_000);
    for (let number = 1; number <= 60; number += 1) await stream.push(`${image} ${number}`);
    await stream.world.runFor(10_000);
    const sent = stream.news.length;
    const reads = stream.reads;
    await stream.world.runFor(60_000);
    const idle = stream.told.slice(-3).map(({ frame }) => frame);
    stream.say({ kind: "credit", granted: 100 * OP_CREDIT_BYTES });
    await stream.world.runFor(10);

    expect(stream.reads).toBeGreaterThan(reads);
    expect(sent).toBeLessThan(60);
    expect(idle).toEqual(Array.from({ length: 3 }, () => "heartbeat of ? ms with hash"));
    expect(stream.news.at(-1)).toMatch(/ to 120$/);
  });

  test("reads its log only when there is something to send", async () => {
    const stream = await Stream.open(1);
    stream.acknowledge(2);
    stream.follow();

    await stream.world.runFor(60_000);

    expect(stream.reads).toBe(0);
  });

  test("sends a heartbeat to each of three hundred followers before any of them times out", async () => {
    const stream = await Stream.open(0);
    const others = stream.crowd(PEERS_MAX - 1);
    stream.acknowledge(0);
    stream.follow();
    await stream.world.runFor(30_000);
    stream.publish.stop();
    await stream.world.run(others);

    expect(Math.max(...stream.pausesMs)).toBe(HEARTBEAT_PERIOD_MS_MAX);
  });

  test("tells each of forty followers its hash within a second of a change", async () => {
    const stream = await Stream.open(0);
    const others = stream.crowd(39);
    await stream.world.runFor(1);
    stream.acknowledge(0);
    stream.follow();
    await stream.push("one");
    await stream.world.runFor(1_000);
    stream.publish.stop();
    await stream.world.run(others);

    expect(stream.told.map(({ frame }) => frame).join()).toContain("with hash");
  });

  test("sends its hash only with heartbeats that are due anyway while no op comes", async () => {
    const stream = await Stream.open(0);
    const others = stream.crowd(39);
    stream.acknowledge(0);
    stream.follow();
    await stream.world.run(
      stream.metadata.transact(FOLLOWER.node, async (transaction) => transaction.forgetMember(FOLLOWER.node)),
    );
    await stream.world.runFor(30_000);
    stream.publish.stop();
    await stream.world.run(others);

    expect(stream.told.map(({ frame }) => frame)).toContain("heartbeat of 0 ms with hash");
    expect(new Set(stream.pausesMs.slice(1))).toEqual(new Set([3_600]));
  });

  test.each<{ readonly what: string; readonly change: (stream: Stream) => void; readonly pending: number }>([
    { what: "asks for its ops and is behind", change: () => undefined, pending: 2 },
    {
      what: "asks for those of others only",
      change: (stream) => stream.say({ kind: "want", wanted: [{ origin: FOLLOWER.origin, after: 0 }] }),
      pending: 0,
    },
    { what: "follows it no more", change: (stream) => stream.leave(), pending: 0 },
  ])("reports the ops that are pending for a node that can be reached and $what", async ({ change, pending }) => {
    const stream = await Stream.open(1);
    stream.acknowledge(2);
    stream.follow();
    await stream.world.runFor(10);
    change(stream);
    await stream.world.runFor(10);
    await stream.push("next");
    const told: number[] = [];
    // One that could not keep what it was sent does not ask for a while either.
    for (const afterMs of [0, 2 * REFUSED_RETRY_MS_MAX + 1_000]) {
      await stream.world.runFor(afterMs);
      stream.publish.setGauges(new Set(), new Set([FOLLOWER.node]));
      told.push(stream.telemetry.valueOf("meridian_replication_pending_items", { target: FOLLOWER.region }));
    }

    expect(told).toEqual([2, pending]);
  });

  test.each<{ readonly who: string; readonly end: (stream: Stream) => void }>([
    { who: "the follower leaves", end: (stream) => stream.leave() },
    { who: "the follower ends its side", end: (stream) => stream.hangUp() },
    { who: "the node is shutting down", end: (stream) => stream.publish.stop() },
  ])("releases everything when $who", async ({ end }) => {
    const stream = await Stream.open(1);
    stream.acknowledge(2);
    stream.follow();
    await stream.world.runFor(500);
    const streams = { direction: "publishing" };
    const open = stream.telemetry.valueOf("meridian_replication_streams", streams);

    end(stream);
    await stream.world.run(stream.ended);
    await stream.world.runUntilIdle();

    expect([open, stream.telemetry.valueOf("meridian_replication_streams", streams)]).toEqual([1, 0]);
    expect(stream.listeners).toBe(0);
    expect(stream.world.nowMs).toBe(500);
  });
});
