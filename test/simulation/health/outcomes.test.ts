/** What turns a node red and what must not, beyond the table of `every-method.test.ts`. */
import { describe, expect, test } from "vitest";
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import { CHECKED_OPERATIONS } from "../../../shared/cluster/checked-operations.ts";
import { Mutex } from "../../../shared/collections/mutex.ts";
import { BlobStoreUnavailableError, DurabilityError } from "../../../shared/disk-errors.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AUTH } from "../accounts/secure-cluster.ts";
import { FaultyPorts } from "./faulty-ports.ts";
import { failingAt, isServing, layerOf, once, pull, push, REPO, red, type TwoNodes, twoNodes } from "./two-nodes.ts";

const LAYER = layerOf("layer");
const DOWN = new BlobStoreUnavailableError("S3 get failed");
const DENIED = new Error("EACCES: not allowed");
const is = (name: string) => (method: string) => method === name;

function selfTests({ telemetry }: Member): number {
  const series = CHECKED_OPERATIONS.flatMap((operation) => ["ok", "failed"].map((result) => ({ operation, result })));
  return series.reduce((sum, labels) => sum + telemetry.read("meridian_self_tests_total", labels), 0);
}

/** Returns the log's lines about operations: none if no operation has ever failed. */
function alarms({ telemetry }: Member): readonly string[] {
  const lines = telemetry.logs.filter(({ event }) => event.startsWith("an operation"));
  return lines.map(({ event, fields }) => `${String(fields["operation"])}: ${event}`);
}

async function withLayer(kind: "disk" | "bucket", layers = [LAYER]) {
  const setting = await twoNodes(kind, {});
  for (const layer of layers) await setting.world.run(push(setting.eu, layer));
  await setting.world.runFor(3_000);
  return setting;
}

describe("a node is red", () => {
  test("while its syncs hang, names both operations that wait, logs that once, and goes on serving", async () => {
    const { world, eu, us, faulty } = await withLayer("disk");
    const end = faulty.hang(is("JournalFile.append"));
    await world.run(push(us, layerOf("theirs")));

    await world.runFor(9_000);
    expect([red(eu), red(us), isServing(eu)]).toEqual([["commit-metadata", "apply-changes"], [], true]);
    expect(await failingAt(us, eu)).toMatchObject([
      { operation: "commit-metadata", reason: "its disk does not answer", needsRestart: false },
      { operation: "apply-changes" },
    ]);
    expect(await world.run(pull(eu, LAYER))).toBe("local");
    await world.runFor(60_000);
    end();
    await world.runFor(1_000);

    expect(red(eu)).toEqual([]);
    expect(alarms(eu).filter((line) => line.startsWith("commit"))).toEqual([
      "commit-metadata: an operation that clients need has stalled",
      "commit-metadata: an operation works again",
    ]);
  });

  test("until a self-test succeeds, although no client tries again", async () => {
    const { world, eu, faulty } = await withLayer("disk");
    const end = faulty.fail(is("BlobStore.put"), DENIED);
    await expect(world.run(push(eu, layerOf("next")))).rejects.toThrow("EACCES");

    await world.runFor(600_000);
    expect(red(eu)).toEqual(["store-layer"]);
    end();
    await world.runFor(2_000);

    expect([red(eu), [...eu.disk.image().keys()], await world.run(eu.disk.staged())]).toEqual([
      [],
      [digestOf(LAYER)],
      [],
    ]);
  });

  test("while the rows that a peer's change needs cannot be read, although other commits succeed", async () => {
    const { world, eu, us, faulty } = await withLayer("disk");
    const isOfPeer = (key: unknown): boolean =>
      key instanceof Uint8Array && Buffer.from(key).includes(us.node.self.origin);
    const end = faulty.fail((method, given) => method.startsWith("Kv.get") && given.flat().some(isOfPeer), DENIED);
    await world.run(push(us, layerOf("theirs")));

    await world.runFor(9_000);
    expect(red(eu)).toEqual(["apply-changes"]);
    end();
    await world.runFor(2_000);
    expect(red(eu)).toEqual([]);
  });

  test("after a failed sync, says that it needs a restart, and syncs nothing more", async () => {
    const { world, eu, us, faulty } = await withLayer("disk");
    const end = faulty.fail(is("Staging.commit"), new DurabilityError("EIO"));
    await expect(world.run(push(eu, layerOf("next")))).rejects.toThrow("stopped accepting writes");
    end();
    faulty.calls.clear();

    await world.runFor(30_000);

    expect(await failingAt(us, eu)).toMatchObject([
      { operation: "commit-metadata", needsRestart: true },
      { operation: "store-layer", needsRestart: true },
    ]);
    expect([faulty.calls.get("StagingArea.stage"), faulty.calls.get("Kv.commit")]).toEqual([undefined, undefined]);
  });

  test("for its bucket only while another member does better", async () => {
    const { world, eu, us, faulty } = await withLayer("bucket");
    faulty.hang(is("BlobStore.put"));
    push(eu, layerOf("next")).catch(() => undefined);
    await world.runFor(9_000);
    expect(red(eu)).toEqual(["impairment"]);

    us.node.writes.fence(new Error("the disk has failed"));
    await world.runFor(2_000);

    expect([red(eu), await failingAt(eu, eu)]).toMatchObject([[], [{ reason: "its bucket does not answer" }]]);
  });

  test.each([
    ["an hour ahead", 3_600_000, AUTH, false],
    ["an hour behind", -3_600_000, AUTH, false],
    ["ahead by less than a token lasts", 10_000, AUTH, true],
    ["an hour ahead, without accounts", 3_600_000, {}, true],
  ])("with a clock %s, and serves only if tokens work", async (_, aheadMs, config, serves) => {
    const { world, members } = await SimCluster.start(["eu-1", "eu-2", "eu-3"], { config });
    await world.runFor(10_000);
    members[2]?.clock.shift(aheadMs);

    await world.runFor(10_000);
    expect(members.map(isServing)).toEqual([true, true, serves]);
    members[2]?.clock.shift(-aheadMs);
    await world.runFor(10_000);
    expect(members.map(red)).toEqual([[], [], []]);
  });
});

describe("a node stays green", () => {
  test("and tests nothing, however slow or wrong its clients and peers are", async () => {
    const { cluster, world, eu, us } = await withLayer("disk");
    const { pushBlob, pullBlob } = eu.node.operations;
    const request = { repo: REPO, digest: digestOf(LAYER), actor: "test" };
    async function* slowly(): AsyncGenerator<Uint8Array> {
      yield LAYER.subarray(0, 10);
      await world.delay(20_000);
      yield LAYER.subarray(10);
    }
    await world.run(pushBlob({ ...request, body: slowly() }, SIGNAL));
    await expect(world.run(pushBlob({ ...request, body: once(layerOf("other")) }, SIGNAL))).rejects.toThrow("digest");
    const blob = await world.run(pullBlob.run(REPO, request.digest, SIGNAL));
    await world.run(blob.read({ start: 0, end: blob.size }, SIGNAL)[Symbol.asyncIterator]().next());
    cluster.network.set(us.name, eu.name, { latencyMs: 50, bytesPerSecond: 5_000 });
    await world.run(push(us, layerOf("theirs")));

    await world.runFor(30_000);

    expect([selfTests(eu), alarms(eu)]).toEqual([0, []]);
  });

  describe.each([1, 5])("when, of %i layers, one", (count) => {
    const layers = Array.from({ length: count }, (_, index) => layerOf(`layer ${index}`));
    // The one that a self-test tries first.
    const [first = LAYER] = layers.toSorted((left, right) => digestOf(left).localeCompare(digestOf(right)));
    const isOfFirst = (method: string, [digest]: readonly unknown[]): boolean =>
      method === "BlobStore.open" && digest === digestOf(first);

    test.each<[string, "disk" | "bucket", (setting: TwoNodes) => unknown]>([
      ["is corrupt", "disk", ({ store }) => store.rot((digest) => digest === digestOf(first))],
      ["is missing", "bucket", async ({ store }) => await store.remove(digestOf(first))],
      ["cannot be opened", "disk", ({ faulty }) => faulty.fail(isOfFirst, DENIED)],
      ["is refused by the bucket", "bucket", ({ faulty }) => faulty.fail(isOfFirst, DOWN)],
      ["hangs", "disk", ({ faulty }) => faulty.hang(isOfFirst)],
    ])("%s, and serves it all the same", async (_, kind, damage) => {
      const setting = await withLayer(kind, layers);
      await damage(setting);

      await setting.world.run(pull(setting.eu, first));
      await setting.world.runFor(30_000);

      expect(alarms(setting.eu)).toEqual([]);
    });
  });

  test("when calls wait for 20 s in a queue that moves", async () => {
    const { world, eu, faulty } = await withLayer("disk");
    const queue = new Mutex();
    const slowly = async (): Promise<void> => await queue.run(async () => await world.delay(400));
    faulty.before = (method) => (/^(?:Staging|BlobStore\.(?!put)|JournalFile\.)/.test(method) ? slowly() : undefined);

    await world.run(Promise.all(Array.from({ length: 50 }, async (_, index) => await push(eu, layerOf(`${index}`)))));

    expect([selfTests(eu) > 0, alarms(eu)]).toEqual([true, []]);
  });

  test("when its process is suspended for a minute amid a self-test", async () => {
    const cluster = SimCluster.unstarted(["eu-1"]);
    const [eu, faulty, timers] = [cluster.at("eu-1"), new FaultyPorts(), new SimTimers(cluster.world)];
    await eu.start({ ports: { ...(await faulty.open(cluster.world, eu, "disk")), timers } });
    const end = faulty.hang(is("BlobStore.put"));
    const pushing = push(eu, LAYER);
    await cluster.world.runFor(3_000);

    timers.hold();
    await cluster.world.runFor(60_000);
    timers.release();
    await cluster.world.runFor(100);
    end();
    await cluster.world.run(pushing);
    await cluster.world.runFor(1_000);

    expect([selfTests(eu), alarms(eu)]).toEqual([1, []]);
  });
});

describe("a node that cannot read its own copy", () => {
  test.each<["disk" | "bucket", string, string, Error | undefined]>([
    ["disk", "BlobStore.open", "fails", DENIED],
    ["disk", "BlobStore.open", "hangs", undefined],
    ["disk", "StoredBlob.read", "fails with EIO", new DurabilityError("EIO")],
    ["disk", "StoredBlob.read", "hangs", undefined],
    ["bucket", "BlobStore.open", "fails", DOWN],
    ["bucket", "BlobStore.open", "hangs", undefined],
    ["bucket", "StoredBlob.read", "fails", DOWN],
    ["bucket", "StoredBlob.read", "hangs", undefined],
  ])("serves a peer's, whole and in ranges: on a %s, %s %s", async (kind, method, _, error) => {
    const { world, eu, faulty } = await withLayer(kind);
    if (error === undefined) faulty.hang(is(method));
    else faulty.fail(is(method), error);

    const beganMs = world.nowMs;
    await world.run(pull(eu, LAYER));
    expect(world.nowMs - beganMs).toBeLessThan(4_000);
    await world.runFor(10_000);

    const laterMs = world.nowMs;
    const sources = [await world.run(pull(eu, LAYER)), await world.run(pull(eu, LAYER, { start: 7, end: 99 }))];
    expect([sources, world.nowMs - laterMs < 1_000]).toEqual([["peer:us", "peer:us"], true]);
  });

  test("waits for its own if no peer has one", async () => {
    const { cluster, world, eu, us, faulty } = await withLayer("disk");
    cluster.isolate(us);
    world.after(20_000, faulty.hang(is("BlobStore.open")));

    expect(await world.run(pull(eu, LAYER))).toBe("local");
  });
});

test.each(["disk", "bucket"] as const)("an idle node on a %s makes no request for its health", async (kind) => {
  const { world, eu, faulty } = await withLayer(kind);
  await world.runFor(120_000);
  faulty.calls.clear();

  await world.runFor(60_000);

  // The disk monitor measures the free space.
  const asked = [...faulty.calls].filter(([method]) => !/^(?:Journal|RowStore|Reserve\.measure)/.test(method));
  expect(Object.fromEntries(asked)).toEqual(kind === "bucket" ? { "DiskCache.trim": 60 } : {});
  expect(faulty.calls.get("Reserve.measure")).toBeLessThanOrEqual(3 * 60);
  expect(selfTests(eu)).toBe(0);
});
