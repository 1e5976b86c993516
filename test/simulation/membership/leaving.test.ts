/** A node that leaves for good takes nothing with it that the others need. */

import { describe, expect, test } from "vitest";
import { SimClock } from "../../../cluster-sim/ports/sim-clock.ts";
import { LeaveCluster, type LeaveOptions } from "../../../nodes/cluster/leaving/leave-cluster.ts";
import { AskPeers } from "../../../nodes/registry/consistency/ask-peers.ts";
import { Blobs } from "../../../nodes/storage/blobs/blobs.ts";
import { StoredView } from "../../../nodes/storage/rows/view.ts";
import type { RegisterKey } from "../../../shared/crdt/register.ts";
import { BLOB_INLINE_BYTES_MAX } from "../../../shared/limits.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { imageNamed, indexOf, LATEST, push, REPO } from "../../support/fixtures/metadata-fixture.ts";
import { LateKv } from "../../support/simulated/late-kv.ts";
import { type ClusterOptions, startNumbered } from "../../support/simulated/numbered-cluster.ts";
import { SimCluster } from "../../support/simulated/sim-cluster.ts";

const LARGE = imageNamed("large", { annotations: { note: "x".repeat(40_000) } });
const NEVER = new AbortController().signal;

function within(timeoutMs: number): LeaveOptions {
  return { timeoutMs, isForced: false };
}

/** Returns the operation by which the node leaves. */
function leaveOf(cluster: SimCluster, index: number, blobs = cluster.node(index).blobs): LeaveCluster {
  const { metadata, directory, membership, timers, policy, kv, webhooks } = cluster.node(index);
  const clock = { monotonicMs: () => cluster.world.nowMs, wallMs: () => 0 };
  return new LeaveCluster({
    metadata,
    keyRing: cluster.node(index).keyRing,
    blobs,
    policy,
    store: new StoredView(kv),
    bucketNeighbours: { bucket: undefined, checked: async () => [] },
    directory,
    membership,
    webhooks,
    findLosses: () => [],
    clock,
    timers,
  });
}

/** Uploads a blob to the node. */
async function upload(cluster: SimCluster, index: number, name: string): Promise<Digest> {
  const { world } = cluster;
  const { blobs } = cluster.node(index);
  const digest = digestOf(Buffer.from(name));
  const staging = await world.run(blobs.stage());
  await world.run(staging.append(Buffer.from(name)));
  await world.run(blobs.commit(staging, digest, REPO));
  return digest;
}

/** Pushes an image at the node, with the one blob it names. */
async function pushWhole(cluster: SimCluster, index: number, name: string, extra: object = {}): Promise<Digest> {
  const digest = await upload(cluster, index, name);
  await cluster.world.run(push(cluster.node(index).metadata, imageNamed(name, extra)));
  return digest;
}

/** Deletes a blob or a manifest from the repository, as a client of the node does. */
async function remove(cluster: SimCluster, index: number, key: RegisterKey): Promise<void> {
  const { metadata } = cluster.node(index);
  await cluster.world.run(
    metadata.transact("tester", async (transaction) => await transaction.set(key, { kind: "removed" })),
  );
}

/** Returns the names of the running nodes that have the blob. */
async function holdersOf(cluster: SimCluster, digest: Digest): Promise<readonly string[]> {
  const holders: string[] = [];
  for (const { name, blobs } of cluster.living) {
    if ((await cluster.world.run(blobs.size(digest))) !== undefined) holders.push(name);
  }
  return holders;
}

async function refusalOf(work: Promise<unknown>): Promise<unknown> {
  return await work.then(
    () => "it has left",
    (cause: unknown) => cause,
  );
}

function statusSeen(cluster: SimCluster, index: number, other: number): string | undefined {
  const members = cluster.node(index).membership.members();
  return members.find(({ node }) => node === cluster.name(other))?.status;
}

function cutOff(cluster: SimCluster, index: number): void {
  for (const other of cluster.names) if (other !== cluster.name(index)) cluster.network.cut(other, cluster.name(index));
}

/** Keeps the last of three nodes from sending the others any blobs or large manifests. */
function keepBytes(cluster: SimCluster): void {
  for (const other of [0, 1]) cluster.network.cutOneWay(cluster.name(2), cluster.name(other), ["blobs"]);
}

describe("a member that leaves", () => {
  test("takes no more writes, hands over what only it has, and leaves nothing missing", async () => {
    const cluster = await startNumbered({ nodes: 3 });
    const digest = await pushWhole(cluster, 2, "api");
    await cluster.world.run(leaveOf(cluster, 2).run(within(60_000), NEVER));

    const late = push(cluster.node(2).metadata, imageNamed("late"));
    await expect(late).rejects.toThrow("it has left the cluster");
    await cluster.at(2).shutDown();
    await cluster.world.runFor(60_000);
    expect([statusSeen(cluster, 0, 2), statusSeen(cluster, 1, 2)]).toEqual(["left", "left"]);
    expect(cluster.isLevel()).toBe(true);
    expect(await holdersOf(cluster, digest)).toHaveLength(1);
    await cluster.stopAll();
  });

  test("waits for a write whose sync is slow, says so, and hands it over", async () => {
    const cluster = await startNumbered({ nodes: 2, commitMs: 10_000 });
    const pushing = push(cluster.node(1).metadata, imageNamed("api"));
    await cluster.world.runFor(1);

    const refusal = await cluster.world.run(refusalOf(leaveOf(cluster, 1).run(within(5_000), NEVER)));
    expect(String(refusal)).toContain("its disk has not finished the last writes");

    await cluster.world.run(Promise.all([pushing, leaveOf(cluster, 1).run(within(60_000), NEVER)]));
    expect(await cluster.world.run(cluster.node(0).metadata.reader.tag(REPO, LATEST))).toBeDefined();
    await cluster.stopAll();
  });

  test("has no replication lag, and causes none", async () => {
    const cluster = await startNumbered({ nodes: 3 });
    await cluster.world.run(leaveOf(cluster, 2).run(within(60_000), NEVER));
    await cluster.at(2).shutDown();
    await cluster.world.run(push(cluster.node(0).metadata, imageNamed("next")));
    await cluster.world.runFor(30_000);

    const { telemetry, replicate } = cluster.node(0);
    const [here, there] = ["r-n1", "r-n3"];
    expect(telemetry.read("meridian_replication_pending_items", { target: there })).toBe(0);
    expect(telemetry.read("meridian_replication_lag_seconds", { source: there, target: here })).toBe(0);
    expect(replicate.lag().map(({ source }) => source)).toEqual(["n2"]);
    await cluster.stopAll();
  });

  test("hands over manifests that are too large for an op, and blobs only where no other node has them", async () => {
    const cluster = await startNumbered({ nodes: 3 });
    const held = await pushWhole(cluster, 1, "held");
    await pushWhole(cluster, 2, "held");
    await cluster.world.run(push(cluster.node(2).metadata, LARGE));
    await cluster.world.run(leaveOf(cluster, 2).run(within(60_000), NEVER));

    await cluster.at(2).shutDown();
    const { reader } = cluster.node(1).metadata;
    expect(await holdersOf(cluster, held)).toEqual(["n2"]);
    expect(await cluster.world.run(reader.content(LARGE.digest))).toBeDefined();
    await cluster.stopAll();
  });

  test("hands over a blob that no manifest names: a member that is cut off may have one that does", async () => {
    const cluster = await startNumbered({ nodes: 3 });
    const digest = await upload(cluster, 2, "api");
    cutOff(cluster, 1);
    await cluster.world.runFor(10_000);

    await cluster.world.run(leaveOf(cluster, 2).run(within(60_000), NEVER));

    expect(await holdersOf(cluster, digest)).toEqual(["n1", "n3"]);
    await cluster.stopAll();
  });

  test("refuses an upload whose file was still being synced when it began to leave", async () => {
    const cluster = await startNumbered({ nodes: 2 });
    const { blobs } = cluster.node(1);
    const bytes = Buffer.alloc(BLOB_INLINE_BYTES_MAX + 1);
    const staging = await cluster.world.run(blobs.stage());
    await cluster.world.run(staging.append(bytes));

    const uploading = refusalOf(blobs.commit(staging, digestOf(bytes), REPO));
    await cluster.world.run(refusalOf(leaveOf(cluster, 1).run(within(5_000), NEVER)));

    expect(await uploading).toMatchObject({ code: "UNAVAILABLE", message: expect.stringContaining("is leaving") });
    await cluster.stopAll();
  });

  test.each([
    { does: "goes", whose: "no repository has", give: upload, end: "it has left" },
    { does: "stays", whose: "an image needs", give: pushWhole, end: "not yet verified" },
  ])("$does when it can't read the only copy of a blob that $whose", async ({ give, end }) => {
    let hasStorageFault = false;
    const diskFault: ClusterOptions["diskFault"] = (node, operation) =>
      hasStorageFault && node === "n2" && operation === "read" ? new Error("EIO") : undefined;
    const cluster = await startNumbered({ nodes: 2, diskFault });
    await give(cluster, 1, "api");
    hasStorageFault = true;

    expect(String(await cluster.world.run(refusalOf(leaveOf(cluster, 1).run(within(30_000), NEVER))))).toContain(end);
    await cluster.stopAll();
  });

  test("stays while nobody can fetch its large manifest, and has nobody store that as a blob", async () => {
    const wrapPeers: ClusterOptions["wrapPeers"] = (peers) => ({
      dial: (address) => {
        const link = peers.dial(address);
        const unknown = digestOf(Buffer.from("unknown"));
        const readBlob: typeof link.readBlob = (digest, offset, signal, what) =>
          link.readBlob(what?.isUrgent === true ? unknown : digest, offset, signal, what);
        return { ...link, readBlob };
      },
    });
    const cluster = await startNumbered({ nodes: 2, wrapPeers });
    await cluster.world.run(push(cluster.node(1).metadata, LARGE));

    const refusal = await cluster.world.run(refusalOf(leaveOf(cluster, 1).run(within(5_000), NEVER)));

    expect(refusal).toMatchObject({ code: "UNAVAILABLE" });
    expect(await holdersOf(cluster, LARGE.digest)).toEqual([]);
    await cluster.stopAll();
  });

  test("does not hand over a manifest that is too large for an op and was deleted before any other node had it", async () => {
    const cluster = await startNumbered({ nodes: 3 });
    keepBytes(cluster);
    await cluster.world.run(push(cluster.node(2).metadata, LARGE));
    await remove(cluster, 2, { kind: "manifest", repo: REPO, digest: LARGE.digest });
    cluster.healAll();
    await cluster.world.run(leaveOf(cluster, 2).run(within(60_000), NEVER));

    expect(statusSeen(cluster, 0, 2)).toBe("left");
    await cluster.stopAll();
  });

  test("hands over a manifest that is too large for an op while an index names it, even if it was deleted", async () => {
    const cluster = await startNumbered({ nodes: 3 });
    keepBytes(cluster);
    await cluster.world.run(push(cluster.node(2).metadata, LARGE, []));
    await cluster.world.run(push(cluster.node(2).metadata, indexOf([LARGE])));
    await remove(cluster, 2, { kind: "manifest", repo: REPO, digest: LARGE.digest });
    const refusal = await cluster.world.run(refusalOf(leaveOf(cluster, 2).run(within(5_000), NEVER)));
    expect(refusal).toMatchObject({ code: "UNAVAILABLE" });

    cluster.healAll();
    await cluster.world.run(leaveOf(cluster, 2).run(within(60_000), NEVER));
    expect(await cluster.world.run(cluster.node(0).metadata.reader.tag(REPO, LATEST))).toBeDefined();
    await cluster.stopAll();
  });

  test("does not leave while its writes are nowhere else, and keeps running", async () => {
    const cluster = await startNumbered({ nodes: 3 });
    const { metadata } = cluster.node(2);
    cutOff(cluster, 2);
    await cluster.world.runFor(10_000);

    expect(await cluster.world.run(refusalOf(leaveOf(cluster, 2).run(within(5_000), NEVER)))).toMatchObject({
      code: "UNAVAILABLE",
      message: expect.stringContaining("no other node can be reached"),
    });
    await cluster.world.run(push(metadata, imageNamed("api")));
    await cluster.stopAll();
  });

  test.each([
    [
      "blob",
      async (cluster: SimCluster) => {
        await pushWhole(cluster, 2, "api");
      },
    ],
    [
      "manifest that is too large for an op",
      async (cluster: SimCluster) => await cluster.world.run(push(cluster.node(2).metadata, LARGE)),
    ],
  ])("stays while no other node has the bytes of a %s, says so, and leaves once they are copied", async (_, give) => {
    const cluster = await startNumbered({ nodes: 3 });
    keepBytes(cluster);
    await give(cluster);
    const refusal = await cluster.world.run(refusalOf(leaveOf(cluster, 2).run(within(5_000), NEVER)));
    expect(refusal).toMatchObject({
      code: "UNAVAILABLE",
      message: expect.stringMatching(/^not yet verified on any other node: 1 blob, \S+; this node stays/),
    });
    expect(statusSeen(cluster, 0, 2)).toBe("alive");

    cluster.healAll();
    await cluster.world.run(leaveOf(cluster, 2).run(within(60_000), NEVER));
    expect(statusSeen(cluster, 0, 2)).toBe("left");
    await cluster.stopAll();
  });

  test("does not count on the copies of a node that is leaving at the same time", async () => {
    const cluster = await startNumbered({ nodes: 3 });
    const digest = await pushWhole(cluster, 2, "api");
    await pushWhole(cluster, 1, "api");
    const leaving = [1, 2].map(async (index) => await leaveOf(cluster, index).run(within(5_000), NEVER));
    await cluster.world.run(Promise.all(leaving));

    for (const index of [1, 2]) await cluster.at(index).shutDown();
    expect(await holdersOf(cluster, digest)).toEqual(["n1"]);
    await cluster.stopAll();
  });

  test("does not count on the ops of a node that is leaving at the same time", async () => {
    const cluster = await startNumbered({ nodes: 3 });
    cutOff(cluster, 0);
    await cluster.world.runFor(10_000);
    await cluster.world.run(push(cluster.node(2).metadata, imageNamed("api")));

    const leaving = [1, 2].map(async (index) =>
      String(await refusalOf(leaveOf(cluster, index).run(within(5_000), NEVER))),
    );

    expect(await cluster.world.run(Promise.all(leaving))).toContainEqual(expect.stringContaining("are leaving too"));
    await cluster.stopAll();
  });

  test("hands over its blobs although it is fenced", async () => {
    const cluster = await startNumbered({ nodes: 2 });
    const digest = await upload(cluster, 1, "api");
    cluster.node(1).metadata.fence(new Error("the disk is failing"));

    await cluster.world.run(leaveOf(cluster, 1).run(within(5_000), NEVER));

    expect(await holdersOf(cluster, digest)).toEqual(["n1", "n2"]);
    await cluster.stopAll();
  });

  test("stays while the only copy of a blob is a file that its store has not listed yet", async () => {
    const cluster = await startNumbered({ nodes: 2 });
    const { world } = cluster;
    const { metadata, telemetry, name } = cluster.node(1);
    const disk = cluster.at(name).disk;
    const staging = await world.run(disk.stage("left"));
    await world.run(staging.append(Buffer.from("api")));
    await world.run(staging.commit(digestOf(Buffer.from("api"))));
    await world.run(push(metadata, imageNamed("api")));
    const ports = { disk, telemetry, clock: new SimClock(world), random: world.prngFor("again") };
    const blobs = await world.run(Blobs.open({ metadata, ...ports }));

    expect(String(await world.run(refusalOf(leaveOf(cluster, 1, blobs).run(within(5_000), NEVER))))).toContain(
      "1 blob",
    );
    await cluster.stopAll();
  });

  test.each(["before", "after"])("does not count on a copy that has rotted %s it was first promised", async (when) => {
    const cluster = await startNumbered({ nodes: 2 });
    const digest = await pushWhole(cluster, 0, "api");
    await pushWhole(cluster, 1, "api");
    if (when === "after") await cluster.world.run(cluster.node(0).service(cluster.node(1).self).keep([digest], NEVER));
    await cluster.world.runFor(1_000);
    cluster.at(0).disk.rot(() => true);

    await cluster.world.run(leaveOf(cluster, 1).run(within(60_000), NEVER));

    await cluster.at(1).shutDown();
    expect(await cluster.world.run(cluster.node(0).blobs.open(digest))).toBeDefined();
    await cluster.stopAll();
  });

  test("does not count on a copy that has become unreadable since it was promised, nor has it fetched without end", async () => {
    let [hasStorageFault, fetches] = [false, 0];
    const diskFault: ClusterOptions["diskFault"] = (node, operation) => {
      if (hasStorageFault && operation === "commit") fetches += 1;
      return hasStorageFault && node === "n1" && operation === "read" ? new Error("EIO") : undefined;
    };
    const cluster = await startNumbered({ nodes: 2, diskFault });
    const digest = await pushWhole(cluster, 0, "api");
    await pushWhole(cluster, 1, "api");
    await cluster.world.run(cluster.node(0).service(cluster.node(1).self).keep([digest], NEVER));
    await cluster.world.runFor(1_000);
    hasStorageFault = true;
    await cluster.world.run(cluster.node(0).blobs.open(digest));

    const refusal = await cluster.world.run(refusalOf(leaveOf(cluster, 1).run(within(5_000), NEVER)));

    // Only its repair fetches it: at once, and after pauses of 0.25, 0.5, 1 and 2 seconds.
    expect([refusal, fetches]).toMatchObject([{ code: "UNAVAILABLE" }, 5]);
    await cluster.stopAll();
  });

  test("counts on a node that was slow to fetch, although it has turned to another meanwhile", async () => {
    const cluster = await startNumbered({ nodes: 4 });
    for (const [left, right] of cluster.pairs()) cluster.network.set(left, right, { bytesPerSecond: 1_000_000 });
    await pushWhole(cluster, 3, "x".repeat(25_000_000), { annotations: {} });

    expect(await cluster.world.run(refusalOf(leaveOf(cluster, 3).run(within(35_000), NEVER)))).toBe("it has left");
    await cluster.stopAll();
  });

  test.each([0, 1])("turns to another node when node %i can't fetch", async (stuck) => {
    const cluster = await startNumbered({ nodes: 3 });
    cluster.network.cutOneWay(cluster.name(2), cluster.name(stuck), ["blobs"]);
    const digest = await pushWhole(cluster, 2, "api");

    await cluster.world.run(leaveOf(cluster, 2).run(within(60_000), NEVER));

    expect(await holdersOf(cluster, digest)).toEqual([cluster.name(1 - stuck), "n3"]);
    await cluster.stopAll();
  });

  test("tells every client that asked it to leave how that ended", async () => {
    const cluster = await startNumbered({ nodes: 3 });
    keepBytes(cluster);
    await pushWhole(cluster, 2, "api");
    const leave = leaveOf(cluster, 2);

    const asked = [1, 2].map(async () => await refusalOf(leave.run(within(5_000), NEVER)));
    const ends = await cluster.world.run(Promise.all(asked));

    expect(ends).toMatchObject([{ code: "UNAVAILABLE" }, { code: "UNAVAILABLE" }]);
    cluster.healAll();
    await cluster.world.run(leave.run(within(60_000), NEVER));
    await cluster.world.run(leave.run(within(60_000), NEVER));
    await cluster.stopAll();
  });

  test.each([
    { doing: "the others are asked what they hold", goneAfterMs: 100 },
    { doing: "blobs are handed over", goneAfterMs: 400 },
  ])("leaves for the second client that asks, even if the first disconnects while $doing", async ({ goneAfterMs }) => {
    const cluster = await startNumbered({ nodes: 3 });
    for (const [left, right] of cluster.pairs()) cluster.network.set(left, right, { latencyMs: 60, jitterMs: 5 });
    await pushWhole(cluster, 2, "api");
    const leave = leaveOf(cluster, 2);
    const first = new AbortController();
    cluster.world.delay(goneAfterMs).then(
      () => first.abort(new Error("the client went away")),
      () => undefined,
    );

    const asked = [first.signal, NEVER].map(async (signal) => await refusalOf(leave.run(within(60_000), signal)));
    const ends = await cluster.world.run(Promise.all(asked));

    expect(ends).toEqual([expect.anything(), "it has left"]);
    expect(statusSeen(cluster, 0, 2)).toBe("left");
    await expect(push(cluster.node(2).metadata, imageNamed("late"))).rejects.toThrow("it has left the cluster");
    await cluster.stopAll();
  });

  test("stays while it holds unmerged changes of a node that is gone, until they are merged", async () => {
    const cluster = await startNumbered({ nodes: 3 });
    const { world, network } = cluster;
    const [wrong, heard, missed] = [cluster.name(0), cluster.node(1), cluster.name(2)];
    const { origin } = cluster.node(0).metadata.self;
    await world.run(push(cluster.node(0).metadata, imageNamed("everywhere")));
    await world.runFor(200);
    await world.run(heard.metadata.applyRemote({ kind: "dispute", dot: { origin, seq: 2 }, told: new Uint8Array(16) }));
    network.cut(wrong, missed);
    await world.run(push(cluster.node(0).metadata, imageNamed("only here")));
    await world.runFor(200);
    await cluster.at(wrong).crash();

    expect(await refusalOf(world.run(leaveOf(cluster, 1).run(within(5_000), NEVER)))).toMatchObject({
      message: expect.stringContaining(`if it is gone for good, meridian release ${origin} merges them`),
    });

    await world.run(heard.metadata.release(origin));
    expect(await refusalOf(world.run(leaveOf(cluster, 1).run(within(60_000), NEVER)))).toBe("it has left");
    await cluster.at(heard.name).shutDown();
    expect(cluster.node(2).metadata.upto(origin)).toBe(4);
    await cluster.stopAll();
  });

  test("does not count on the copies of an evicted node, even if that still answers", async () => {
    const cluster = await startNumbered({ nodes: 3 });
    const [staying, evicted, leaving] = [cluster.name(0), cluster.name(1), cluster.name(2)];
    for (const other of [staying, evicted]) cluster.network.cutOneWay(leaving, other, ["blobs"]);
    await pushWhole(cluster, 2, "api");
    await cluster.world.run(cluster.node(0).membership.setEvicted(evicted, true));
    await cluster.world.runFor(10_000);
    cluster.network.cut(leaving, staying);
    cluster.network.healOneWay(leaving, evicted, ["blobs"]);
    await cluster.world.runFor(10_000);

    expect(await cluster.world.run(refusalOf(leaveOf(cluster, 2).run(within(60_000), NEVER)))).toMatchObject({
      message: expect.stringContaining("no other node can be reached"),
    });
    await cluster.stopAll();
  });
});

test("no push rests on the blobs of an evicted node, even if that still answers", async () => {
  const cluster = await startNumbered({ nodes: 2 });
  const digest = await pushWhole(cluster, 1, "api");
  const node = cluster.node(0);
  const askPeers = new AskPeers({
    ...node,
    pins: node.blobs.pins,
    reader: node.metadata.reader,
  });
  const isFound = async (): Promise<readonly boolean[]> => {
    const near = await cluster.world.run(askPeers.near(REPO, [digest], NEVER));
    const { found } = await cluster.world.run(askPeers.everybody(REPO, [digest], NEVER));
    return [near.has(digest), found.has(digest)];
  };
  expect(await isFound()).toEqual([true, true]);

  await cluster.world.run(node.membership.setEvicted(cluster.name(1), true));

  expect(await isFound()).toEqual([false, false]);
  await cluster.stopAll();
});

describe("a member whose last batch has failed in its store", () => {
  /** Returns a cluster whose second node alone has the blob of an image, and fails at its next batch. */
  async function failingNext(): Promise<{ readonly cluster: SimCluster; readonly blob: Digest }> {
    const cluster = await startNumbered({ nodes: 2 });
    const kv = new LateKv();
    await cluster.at(1).restartOn(kv);
    await cluster.world.runFor(10_000);
    const blob = await pushWhole(cluster, 1, "api");
    kv.isFailing = true;
    return { cluster, blob };
  }

  test("leaves after a push, and hands over its blobs", async () => {
    const { cluster, blob } = await failingNext();
    await cluster.world.run(refusalOf(push(cluster.node(1).metadata, imageNamed("next"))));

    await cluster.world.run(leaveOf(cluster, 1).run(within(60_000), NEVER));

    expect(await holdersOf(cluster, blob)).toEqual(["n1", "n2"]);
    await cluster.stopAll();
  });

  test("stays after a delete, which the others do not know and which may hide a manifest that they need", async () => {
    const { cluster } = await failingNext();
    await refusalOf(remove(cluster, 1, { kind: "manifest", repo: REPO, digest: imageNamed("api").digest }));

    const refusal = await cluster.world.run(refusalOf(leaveOf(cluster, 1).run(within(5_000), NEVER)));

    expect(String(refusal)).toContain("restart it first");
    await cluster.stopAll();
  });

  test("tells who asks that the numbers of those ops are taken, but not that it holds them", async () => {
    const { cluster } = await failingNext();
    const { metadata, view } = cluster.node(1);
    await cluster.world.run(refusalOf(push(metadata, imageNamed("next"))));

    const { held, parked } = view.report();

    expect([held.upto(metadata.self.origin), parked.upto(metadata.self.origin)]).toEqual([2, 4]);
    await cluster.stopAll();
  });
});

test("a leave does not report success if the node is admitted again before it ends", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  const leaving = Promise.allSettled([eu.node.operations.changeMember.run(eu.name, "leave", NEVER)]);
  while (us.node.operations.changeMember.find(eu.name).status !== "left") await cluster.world.runFor(20);

  await us.run(async ({ changeMember }) => await changeMember.run(eu.name, "admit", NEVER));

  expect(await cluster.world.run(leaving)).toMatchObject([{ status: "rejected", reason: { status: 409 } }]);
});
