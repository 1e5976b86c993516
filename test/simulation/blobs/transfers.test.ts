import { describe, expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { bytesOf } from "../../support/simulated/pulling-node.ts";
import { type Member, ROUND_TRIP_MS, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";

const MIB = 1024 * 1024;
const LAYERS = Array.from({ length: 6 }, (_, index) => bytesOf(2 * MIB, `layer ${index}`));
const LARGE = bytesOf(8 * MIB);
const LIMITED = [{ from: "eu", to: "us", limit: "1MiB/s" }];

/** Nothing is copied abroad unless the test asks for it. */
async function lazyCluster(names: readonly string[], bandwidth: PolicyDocument["bandwidth"] = []): Promise<SimCluster> {
  const cluster = await SimCluster.start(names, { wan: { bytesPerSecond: 8 * MIB } });
  await cluster.apply({ replication: [{ match: "**", minRegions: 1 }], bandwidth });
  return cluster;
}

async function copyInBackground({ node }: Member, blobs: readonly Buffer[]): Promise<void> {
  await node.peerService(node.self).keep(
    blobs.map((blob) => digestOf(blob)),
    SIGNAL,
  );
}

describe("a bandwidth limit", () => {
  test.each([
    ["one node sends", ["eu-1", "us-1"]],
    ["three nodes send to two", ["eu-1", "eu-2", "eu-3", "us-1", "us-2"]],
  ])("is used, and not exceeded, when %s", async (_, names) => {
    const cluster = await lazyCluster(names, LIMITED);
    const { eu = [], us = [] } = Object.groupBy(cluster.members, ({ region }) => region);
    for (const [index, layer] of LAYERS.entries()) await eu[index % eu.length]?.push("app", layer);

    for (const member of us) await copyInBackground(member, LAYERS);
    await cluster.world.runFor(10_000);
    expect(cluster.wanBytes("eu", "us") / (10 * MIB)).toBeCloseTo(1, 1);

    await cluster.world.runFor(5_000);
    expect(cluster.wanBytes("eu", "us")).toBe(12 * MIB);
  });

  test("ends for a blob as soon as a client waits for it", async () => {
    const cluster = await lazyCluster(["eu-1", "us-1"], LIMITED);
    await cluster.at("eu-1").push("app", LARGE);
    await copyInBackground(cluster.at("us-1"), [LARGE]);
    await cluster.world.runFor(1_000);

    expect(await cluster.at("us-1").pull("app", LARGE)).toBeLessThan(1_500);
  });
});

test("background copies yield the link to a client", async () => {
  const cluster = await lazyCluster(["eu-1", "us-1"], [{ from: "eu", to: "us", limit: "6MiB/s" }]);
  await cluster.at("eu-1").push("app", LARGE, ...LAYERS);
  await copyInBackground(cluster.at("us-1"), LAYERS);
  await cluster.world.runFor(300);
  const before = cluster.wanBytes("eu", "us");

  await cluster.at("us-1").pull("app", LARGE);

  expect(cluster.wanBytes("eu", "us") - before - LARGE.length).toBeLessThan(2 * MIB);
});

describe("a region of several nodes", () => {
  test("fetches each layer once when all nodes are asked for it at the same time", async () => {
    const cluster = await lazyCluster(["eu-1", "us-1", "us-2", "us-3"]);
    // More than there are places for transfers, so that gateways which waited for each other would deadlock.
    const layers = Array.from({ length: 60 }, (_, index) => bytesOf(1_000, `small ${index}`));
    await cluster.at("eu-1").push("app", LARGE, ...layers);

    const pulls = cluster.members.flatMap((member) =>
      [LARGE, ...layers].map(async (blob) => await member.pulling("app", blob)),
    );
    const durations = await cluster.world.run(Promise.all(pulls));

    expect(cluster.wanBytes("eu", "us")).toBe(LARGE.length + 60_000);
    expect(Math.max(...durations)).toBeLessThan(3_000);
  });

  test("serves a pull although the gateway's disk is full", async () => {
    const cluster = await lazyCluster(["eu-1", "us-1", "us-2"]);
    await cluster.at("eu-1").push("app", ...LAYERS);
    cluster.at("us-2").storageFaults.takenBytes = 2 ** 40;

    for (const layer of LAYERS) expect(await cluster.at("us-1").pull("app", layer)).toBeLessThan(1_000);
  });
});

describe("a background copy that was interrupted", () => {
  test.each([
    ["resumes after a long cut", false, false],
    ["resumes after a restart", true, false],
    ["starts over if the kept bytes are damaged, and blames nobody", true, true],
  ])("%s", async (_, isRestarted, isDamaged) => {
    const cluster = await lazyCluster(["eu-1", "us-1"], LIMITED);
    const us = cluster.at("us-1");
    await cluster.at("eu-1").push("app", LARGE);
    await copyInBackground(us, [LARGE]);
    await cluster.world.runFor(4_000);
    const heal = cluster.isolate(us);
    await (isRestarted ? us.stop() : cluster.world.runFor(300_000));
    const [partial] = await us.disk.staged();
    if (isDamaged) {
      const staging = await us.disk.resume(partial?.name ?? "");
      await staging?.append(Buffer.from("x"));
      await staging?.close();
    }
    if (isRestarted) await us.start();
    heal();
    await cluster.world.runFor(30_000);

    await copyInBackground(us, [LARGE]);
    await cluster.world.runFor(20_000);

    expect(partial?.size).toBeGreaterThan(3 * MIB);
    expect(cluster.holders(LARGE)).toEqual(["eu-1", "us-1"]);
    expect(cluster.wanBytes("eu", "us")).toBe(isDamaged ? 2 * LARGE.length - 1 : LARGE.length);
    expect(us.telemetry.read("meridian_blob_mismatches_total", { source: "eu" })).toBe(0);
    expect(await us.disk.staged()).toEqual([]);
  });
});

describe("a range of a blob that is not here", () => {
  test("takes less than three round trips, and only its own bytes", async () => {
    const cluster = await lazyCluster(["eu-1", "us-1"]);
    await cluster.at("eu-1").push("app", LARGE);

    for (const start of [0, MIB, LARGE.length - 1024]) {
      expect(await cluster.at("us-1").pull("app", LARGE, { start, end: start + 1024 })).toBeLessThan(3 * ROUND_TRIP_MS);
    }
    await cluster.world.runFor(5_000);

    expect([cluster.wanBytes("eu", "us"), cluster.holders(LARGE)]).toEqual([3 * 1024, ["eu-1"]]);
  });

  test("brings a copy once the ranges add up to the blob", async () => {
    const cluster = await lazyCluster(["eu-1", "us-1"]);
    await cluster.at("eu-1").push("app", LARGE);

    for (let start = 0; start < LARGE.length; start += MIB) {
      await cluster.at("us-1").pull("app", LARGE, { start, end: start + MIB });
    }
    await cluster.world.runFor(5_000);

    expect(cluster.holders(LARGE)).toEqual(["eu-1", "us-1"]);
  });

  test.each([MIB, 7 * MIB])(
    "up to byte %i is completed from the whole blob when the connection breaks",
    async (end) => {
      const cluster = await lazyCluster(["eu-1", "us-1"]);
      const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
      await eu.push("app", LARGE);
      cluster.world.after(270, () => cluster.network.reset(eu.name, us.name, false));

      await us.pull("app", LARGE, { start: 1, end });
      await cluster.world.runFor(5_000);

      expect(cluster.holders(LARGE)).toEqual(["eu-1", "us-1"]);
    },
  );
});
