/** What an orchestrator relies on: when a node serves, when it may stop, and that a leave lasts. */
import { describe, expect, test } from "vitest";
import { allowsServing, isReady } from "../../../nodes/cluster/health/health-checks.ts";
import { RESERVE_START_MS } from "../../../nodes/cluster/health/watch-disk.ts";
import { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import { RESERVE_BYTES } from "../../../shared/limits.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { Member, manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";

const REPO = parseRepositoryName("app");
const LAYER = Buffer.from("layer");

async function three() {
  const cluster = await SimCluster.start(["eu-1", "eu-2", "us-1"]);
  return { cluster, world: cluster.world, one: cluster.at("eu-1"), two: cluster.at("eu-2"), us: cluster.at("us-1") };
}

function failing({ node }: Member): readonly string[] {
  const { checks, catchUp } = node.health();
  return [...checks, catchUp].filter((check) => !allowsServing(check)).map(({ name }) => name);
}

async function restart(member: Member): Promise<void> {
  await member.stop();
  await member.start();
}

async function change(via: Member, action: "leave" | "admit", { name }: Member): Promise<string> {
  return await via.run(async ({ changeMember }) => await changeMember.run(name, action, SIGNAL));
}

function statuses({ name }: Member, ...observers: readonly Member[]): readonly string[] {
  return observers.map(({ node }) => node.operations.changeMember.find(name).status);
}

describe("a node serves", () => {
  test("in a new cluster, with a full and failed disk, and after a restart in a cut, but not while it is drained", async () => {
    const { cluster, world, one, two, us } = await three();
    expect(cluster.members.map(failing)).toEqual([[], [], []]);

    await one.run(async ({ drain }) => await drain.set(two.name, true, "test"));
    one.storageFaults.takenBytes = 2 ** 40;
    one.node.writes.fence(new Error("the disk has failed"));
    cluster.isolate(us);
    await restart(us);
    expect(failing(us)).toEqual(["catch-up"]);
    await world.runFor(30_000);

    expect(isReady(one.node.health())).toBe(false);
    expect(allowsServing({ name: "disk", isPassing: false })).toBe(true);
    expect(cluster.members.map(failing)).toEqual([[], ["drain"], []]);
  });

  test("on an empty directory only when it has caught up, which another new node or a restart does not replace", async () => {
    const { cluster, world, one } = await three();
    await one.push(REPO, LAYER);
    const added = [new Member(cluster, "ap-1"), new Member(cluster, "ap-2")];
    const heals = added.map((member) => cluster.isolate(member));
    const config = { join: ["eu-1.test:7000", "ap-1.test:7000", "ap-2.test:7000"] };
    for (const member of added) await member.start({ config });
    await world.runFor(10_000);
    for (const member of added) await restart(member);
    await world.runFor(20_000);
    expect(added.map(failing)).toEqual([["catch-up"], ["catch-up"]]);

    for (const heal of heals) heal();
    await world.runFor(20_000);

    expect(added.map(failing)).toEqual([[], []]);
  });
});

describe("a node that is to stop", () => {
  test("waits neither for a finished push nor for abandoned ones", async () => {
    const { world, one } = await three();
    await one.run(async ({ uploads }) => await uploads.start(REPO, "test"));
    await one.upload(REPO, Buffer.from("abandoned"));
    await world.runFor(6_000);
    await one.push("other", LAYER);
    await one.head("other", LAYER);
    const beforeMs = world.nowMs;

    await world.run(one.node.finishPushes());

    expect(world.nowMs - beforeMs).toBeLessThan(50);
  });

  test("waits for the manifest of its blob while the push goes on at a sibling, but no longer than the grace", async () => {
    const { world, one, two } = await three();
    await one.upload(REPO, LAYER);
    const beforeMs = world.nowMs;

    const finished = one.node.finishPushes().then(() => world.nowMs - beforeMs);
    for (let index = 0; index < 10; index += 1) {
      await two.upload(REPO, Buffer.from(`layer ${index}`));
      await world.runFor(3_000);
    }

    expect(await finished).toBeCloseTo(20_000, -2);
  });
});

test.each<[string, (going: Member, sibling: Member) => Promise<unknown>]>([
  ["uploaded in one request", async (going) => await going.upload(REPO, LAYER)],
  ["mounted", async (going) => await going.mount(REPO, "base", LAYER)],
  ["found by a HEAD", async (going) => await going.head(REPO, LAYER)],
  ["found by a HEAD at a sibling", async (_, sibling) => await sibling.head(REPO, LAYER)],
  [
    "found in the cache",
    async ({ node }) => expect(node.operations.headBlob.getCached(REPO, digestOf(LAYER))).toBeDefined(),
  ],
])("a node stops only after the manifest of a layer that was %s", async (_, give) => {
  const { world, one, two } = await three();
  await two.push("base", LAYER);
  // The sibling misses the offer, with which it would answer a HEAD from its own copy.
  await one.stop();
  await two.upload(REPO, LAYER);
  await two.head(REPO, LAYER);
  await one.start();
  await world.runFor(6_000);
  await give(two, one);
  let isFinished = false;

  const finishing = two.node.finishPushes().finally(() => {
    isFinished = true;
  });
  await world.runFor(2_000);
  expect(isFinished).toBe(false);
  await one.putManifest(REPO, manifestOf([LAYER]));
  await world.runFor(1_500);

  expect(isFinished).toBe(true);
  await finishing;
});

describe("a leave that cannot succeed leaves the node serving", () => {
  /** Returns the refusal and how long it took. */
  async function refusedLeave({ world }: SimCluster, member: Member) {
    await member.upload(REPO, LAYER);
    const beforeMs = world.nowMs;
    const leaving = member.node.operations.changeMember
      .run(member.name, "leave", SIGNAL)
      .catch((cause: unknown) => ({ cause, seconds: Math.round((world.nowMs - beforeMs) / 1_000) }));
    await world.runFor(1_000);
    expect(failing(member)).toEqual([]);
    return await world.run(leaving);
  }
  const alone = { status: 503, message: expect.stringContaining("no other node can be reached") };

  test("if it is the only one", async () => {
    const cluster = await SimCluster.start(["eu-1"]);

    expect(await refusedLeave(cluster, cluster.at("eu-1"))).toMatchObject({ cause: alone, seconds: 0 });
  });

  test("if it is cut off", async () => {
    const { cluster, world, us } = await three();
    cluster.isolate(us);
    await world.runFor(10_000);

    expect(await refusedLeave(cluster, us)).toMatchObject({ cause: alone, seconds: 60 });
  });

  test("if a write concern needs it", async () => {
    const { cluster, us } = await three();
    await cluster.apply({ replication: [{ match: "**", writeConcern: { regions: 2 } }] });

    expect(await refusedLeave(cluster, us)).toMatchObject({ cause: { status: 409 }, seconds: 0 });
  });
});

describe("a leave through another node", () => {
  test("lets a push finish, and outlasts restarts until the node is admitted", async () => {
    const { world, one, two, us } = await three();
    await two.upload(REPO, LAYER);
    const leaving = us.node.operations.changeMember.run(two.name, "leave", SIGNAL);
    await world.runFor(3_000);
    expect(failing(two)).toEqual(["leaving"]);
    await one.putManifest(REPO, manifestOf([LAYER]));
    expect(await world.run(leaving)).toBe("left");

    for (const member of [two, one, two]) {
      await restart(member);
      await world.runFor(10_000);
    }
    expect(statuses(two, one, two, us)).toEqual(["left", "left", "left"]);
    await expect(two.upload(REPO, LAYER)).rejects.toThrow("`meridian members admit eu-2` takes it back");

    expect(await change(one, "admit", two)).toBe("alive");
    await world.runFor(5_000);
    await two.push("back", LAYER);
    await us.pull("back", LAYER);
    await restart(two);
    await world.runFor(5_000);
    expect([statuses(two, one, two, us), failing(two)]).toEqual([["alive", "alive", "alive"], []]);
  });

  test("can be repeated only while the node answers, because it may have rejoined unseen", async () => {
    const { cluster, world, one, two, us } = await three();
    await change(one, "leave", two);
    expect(await change(one, "leave", two)).toBe("left");
    cluster.isolate(two);
    await change(two, "admit", two);
    await two.push(REPO, LAYER);
    await two.stop();
    await world.runFor(5_000);

    expect(statuses(two, one, us)).toEqual(["left", "left"]);
    await expect(change(one, "leave", two)).rejects.toMatchObject({
      status: 503,
      detail: { hint: expect.stringContaining("unless it has rejoined") },
    });
  });

  test("frees the name for an empty directory, once that is admitted", async () => {
    const { cluster, world, one, two, us } = await three();
    await two.push(REPO, LAYER);
    await change(one, "leave", two);
    await restart(two);
    await world.runFor(5_000);
    await two.stop();

    const successor = new Member(cluster, two.name);
    await successor.start();
    await world.runFor(10_000);
    expect([statuses(successor, one, us), failing(successor)]).toEqual([["evicted", "evicted"], ["membership"]]);
    await change(one, "admit", successor);
    await world.runFor(10_000);

    expect([statuses(successor, one, us), failing(successor)]).toEqual([["alive", "alive"], []]);
    await successor.pull(REPO, LAYER);
  });

  test("counts as an eviction once a release that ignores the departure has run", async () => {
    const { world, one, two } = await three();
    await change(one, "leave", two);
    const { self } = two.node;
    await two.stop();
    const { kv, clock, telemetry } = two;
    const older = await world.run(Metadata.open({ kv, clock, telemetry, random: world.prngFor("older") }, self));
    await world.run(older.transact(self.node, async (transaction) => transaction.reserveIncarnations(128)));
    await world.run(older.close());
    kv.reopen();

    await two.start();

    expect(statuses(two, two)).toEqual(["evicted"]);
  });

  test("fails when the node restarts in the middle, which then stays a member", async () => {
    const { cluster, world, one, two, us } = await three();
    for (const { name } of [one, us]) cluster.network.cutOneWay(two.name, name, ["blobs"]);
    await two.push(REPO, LAYER);
    const leaving = one.node.operations.changeMember.run(two.name, "leave", SIGNAL).catch((cause: unknown) => cause);
    await world.runFor(3_000);

    await restart(two);
    await world.runFor(10_000);

    expect(await world.run(leaving)).toMatchObject({ status: 503, message: "eu-2 does not answer" });
    expect([statuses(two, one, two), failing(two)]).toEqual([["alive", "alive"], []]);
    await two.pull(REPO, LAYER);
  });

  test("is refused in the words of the node itself", async () => {
    const { cluster, one, us } = await three();
    await cluster.apply({ replication: [{ match: "**", writeConcern: { regions: 2 } }] });

    await expect(change(one, "leave", us)).rejects.toMatchObject({
      status: 409,
      message: expect.stringContaining("without us-1"),
      detail: { hint: expect.stringContaining("lower the rule's writeConcern") },
    });
  });
});

describe("a drain", () => {
  async function withDrainedNode() {
    const scene = await three();
    await scene.one.run(async ({ drain }) => await drain.set(scene.two.name, true, "test"));
    return { ...scene, isDrained: (at: Member) => at.node.operations.drain.isDrained(scene.two.name) };
  }

  test.for([
    ["leave", "one"],
    ["leave", "two"],
    ["evict", "one"],
  ] as const)("ends with `members %s` at node %s, so a later node of that name serves", async ([action, via]) => {
    const scene = await withDrainedNode();

    await scene[via].run(async ({ changeMember }) => await changeMember.run(scene.two.name, action, SIGNAL));
    await scene.world.runFor(3_000);

    expect([scene.one, scene.us].map(scene.isDrained)).toEqual([false, false]);
  });

  test("stays after a leave that has failed", async () => {
    const { world, one, two, us, isDrained } = await withDrainedNode();
    await two.upload(REPO, Buffer.alloc(1_000_000, "only here"));
    for (const other of [one, us]) other.storageFaults.takenBytes = 2 ** 40 - 1e8;

    await expect(change(two, "leave", two)).rejects.toMatchObject({ status: 503 });
    await world.runFor(3_000);

    expect([one, two, us].map(isDrained)).toEqual([true, true, true]);
  });

  test.for([
    ["leave", "two"],
    ["evict", "one"],
  ] as const)("ends with `members %s` at node %s, even if its disk is full", async ([action, via]) => {
    const scene = await withDrainedNode();
    const { writeGate } = scene[via].parts.core.metadata;
    await scene.world.runFor(2 * RESERVE_START_MS);
    scene[via].storageFaults.takenBytes = 2 ** 40 - RESERVE_BYTES;
    await scene[via].run(writeGate.releaseDiskReserve);
    await scene.world.runFor(2_000);
    expect(writeGate.reason("disk")).toBeDefined();

    await scene[via].run(async ({ changeMember }) => await changeMember.run(scene.two.name, action, SIGNAL));
    await scene.world.runFor(3_000);

    expect(scene.isDrained(scene.us)).toBe(false);
  });

  test("stays after a leave that has failed for a second caller, after the first gave up", async () => {
    const { world, one, two, us, isDrained } = await withDrainedNode();
    await two.upload(REPO, Buffer.alloc(1_000_000, "only here"));
    for (const other of [one, us]) other.storageFaults.takenBytes = 2 ** 40 - 1e8;
    const [first, { timers }] = [new AbortController(), two.parts.core];

    await two.run(async ({ changeMember }) => {
      const leaves = [first.signal, SIGNAL].map(async (signal, turn) => {
        await timers.sleep(turn * 10_000);
        timers.after(20_000, () => first.abort());
        return await changeMember.run(two.name, "leave", signal);
      });
      expect((await Promise.allSettled(leaves)).map(({ status }) => status)).toEqual(["rejected", "rejected"]);
    });
    await world.runFor(3_000);

    expect([one, two, us].map(isDrained)).toEqual([true, true, true]);
  });
});
