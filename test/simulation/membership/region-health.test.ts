/** Each state in which a node fails its clients, with the request that fails and the checks behind `/healthz/region`. */
import { describe, expect, test } from "vitest";
import { FAILURE_HOLD_MS } from "../../../nodes/cluster/health/watch-impairments.ts";
import { UPLOAD_FREE_BYTES_MIN } from "../../../shared/limits.ts";
import { Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AUTH } from "../accounts/secure-cluster.ts";
import { named, Repository } from "../policy/repository.ts";

const MIB = 2 ** 20;
const LAYER = Buffer.alloc(2 * MIB, "layer");
const UNAVAILABLE = { status: 503 };

async function three(config: object = {}) {
  const cluster = await SimCluster.start(["eu-1", "us-1", "ap-1"], { config });
  return { cluster, world: cluster.world, eu: cluster.at("eu-1"), us: cluster.at("us-1"), ap: cluster.at("ap-1") };
}

function red({ node }: Member): readonly string[] {
  const { checks, traffic } = node.health();
  return [...checks, ...traffic].filter(({ isPassing }) => !isPassing).map(({ name }) => name);
}

function leaveFree({ storageFaults }: Member, bytes: number): void {
  storageFaults.takenBytes = 2 ** 40 - bytes;
}

/** Returns the colours that the node has shown, one for each change. */
async function colours({ world }: SimCluster, member: Member, forMs: number): Promise<readonly string[]> {
  const shown: string[] = [];
  for (let ms = 0; ms < forMs; ms += 100) {
    const colour = red(member).length > 0 ? "red" : "green";
    if (shown.at(-1) !== colour) shown.push(colour);
    await world.runFor(100);
  }
  return shown;
}

describe("a node is red, and its neighbours green,", () => {
  type Setting = Awaited<ReturnType<typeof three>>;
  const change = async ({ eu, us }: Setting, action: "evict" | "leave") =>
    await us.run(async ({ changeMember }) => await changeMember.run(eu.name, action, SIGNAL));

  test.each<[string, string, (setting: Setting) => unknown]>([
    ["its disk is short", "impairment", ({ eu }) => leaveFree(eu, 100 * MIB)],
    ["its disk has failed", "writes", ({ eu }) => eu.node.writes.fence(new Error("the disk has failed"))],
    ["its clock is wrong", "clock", ({ eu }) => eu.clock.shift(10_000)],
    ["it has left", "leaving", async (setting) => await change(setting, "leave")],
    [
      "it is evicted",
      "membership",
      async (setting) => {
        const heal = setting.cluster.isolate(setting.eu);
        await setting.world.runFor(40_000);
        await change(setting, "evict");
        heal();
      },
    ],
  ])("when %s", async (_, check, cause) => {
    const setting = await three();
    const { world, eu, us, ap } = setting;

    await cause(setting);
    await world.runFor(30_000);

    await expect(eu.push("app", LAYER)).rejects.toMatchObject(UNAVAILABLE);
    expect([red(eu).includes(check), red(us), red(ap)]).toEqual([true, [], []]);
  });

  test("when its disk is just above the margin, from the first refusal until the layer fits", async () => {
    const { world, eu } = await three();
    leaveFree(eu, UPLOAD_FREE_BYTES_MIN + MIB);
    await world.runFor(3_000);
    expect(red(eu)).toEqual([]);

    await expect(eu.upload("app", LAYER)).rejects.toThrow("disk full");
    await world.runFor(60_000);
    expect(red(eu)).toEqual(["impairment"]);

    leaveFree(eu, UPLOAD_FREE_BYTES_MIN + 10 * MIB);
    await world.runFor(FAILURE_HOLD_MS + 1_000);
    expect(red(eu)).toEqual([]);
  });

  test.each([
    ["without accounts", {}, ["catch-up"]],
    ["with accounts", AUTH, ["accounts", "catch-up"]],
  ])("when it has a new disk, %s, until it has caught up", async (_, config, checks) => {
    const { cluster, world, eu, us } = await three(config);
    await eu.stop();
    const empty = new Member(cluster, eu.name);
    const heal = cluster.isolate(empty);
    await empty.start({ config });
    await world.runFor(30_000);

    await expect(empty.run(async ({ newNode }) => await newNode.awaitCatchUp(SIGNAL))).rejects.toThrow("it is new");
    expect([red(empty), red(us)]).toEqual([checks, []]);
    heal();
    await world.runFor(30_000);
    expect(red(empty)).toEqual([]);
  });

  test("when it has restarted far behind, for as long as it catches up", async () => {
    const { cluster, world, eu, us, ap } = await three();
    const [here, there] = [new Repository(eu), new Repository(us)];
    await here.push(named("old"), "latest");
    await world.runFor(1_000);
    await eu.stop();
    for (let index = 0; index < 60; index += 1) await there.push(named("x".repeat(4_000 + index)));
    await there.push(named("new"), "latest");
    for (const { name } of [us, ap]) cluster.network.set(name, eu.name, { latencyMs: 50, bytesPerSecond: 20_000 });
    await eu.start();
    await world.runFor(8_000);

    expect([await here.resolve("latest"), red(eu)]).toEqual([named("old").digest, ["impairment"]]);
    expect(await colours(cluster, eu, 40_000)).toEqual(["red", "green"]);
    expect(await here.resolve("latest")).toBe(named("new").digest);
  });
});

describe("a node stays green", () => {
  test("when the others fail, and when it restarts with its data in a cut", async () => {
    const { cluster, eu, us, ap } = await three();
    await eu.push("app", LAYER);
    await ap.crash();
    cluster.isolate(us);
    expect(await colours(cluster, eu, 30_000)).toEqual(["green"]);

    await eu.crash();
    await eu.start();

    expect(await colours(cluster, eu, 30_000)).toEqual(["green"]);
    await eu.pull("app", LAYER);
  });

  test.each<[string, (cluster: SimCluster, other: Member) => unknown]>([
    ["short too", (_, other) => leaveFree(other, 100 * MIB)],
    ["out of reach", (cluster, other) => cluster.isolate(other)],
    ["fenced", (_, other) => other.node.writes.fence(new Error("the disk has failed"))],
    ["drained", async (_, other) => await other.run(async ({ drain }) => await drain.set(other.name, true, "test"))],
  ])("with a short disk while all others are %s, and serves what it has", async (_, impair) => {
    const { cluster, world, eu, us, ap } = await three();
    await eu.push("app", LAYER);
    leaveFree(eu, 100 * MIB);
    await impair(cluster, us);
    await world.runFor(10_000);
    expect(red(eu)).toEqual(["impairment"]);

    await impair(cluster, ap);

    expect(await colours(cluster, eu, 30_000)).toEqual(["red", "green"]);
    await eu.pull("app", LAYER);
  });
});

test.each<[string, (other: Member) => unknown]>([
  ["is drained", async (other) => await other.run(async ({ drain }) => await drain.set(other.name, true, "test"))],
  ["begins to stop", ({ node }) => node.announceStop()],
])("a short disk turns green at once when the only better node %s", async (_, turnRed) => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  leaveFree(eu, 100 * MIB);
  await cluster.world.runFor(5_000);
  expect(red(eu)).toEqual(["impairment"]);

  await turnRed(us);
  await cluster.world.runFor(1_500);

  expect(red(eu)).toEqual([]);
});

test("a disk that hovers around its limit does not make the check flap", async () => {
  const { cluster, world, eu } = await three();
  leaveFree(eu, 100 * MIB);
  await world.runFor(2_000);

  const shown = new Set<string>();
  for (let round = 0; round < 20; round += 1) {
    leaveFree(eu, UPLOAD_FREE_BYTES_MIN + (round % 2 === 0 ? MIB : -MIB));
    for (const colour of await colours(cluster, eu, 2_000)) shown.add(colour);
  }

  expect([...shown]).toEqual(["red"]);
});
