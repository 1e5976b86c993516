import { expect, test } from "vitest";
import type { Disk } from "../../../nodes/ports/disk.ts";
import { PrefixUsage } from "../../../nodes/registry/browse/prefix-usage.ts";
import { compileGlob } from "../../../shared/glob/glob.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { StoredNode } from "../../support/simulated/stored-node.ts";

async function usageOf(cluster: SimCluster) {
  return await cluster.at("eu-1").run(async ({ collectEverywhere }) => await collectEverywhere.usage(SIGNAL));
}

async function startWith(otherBytes: Disk["otherBytes"]): Promise<SimCluster> {
  const cluster = SimCluster.unstarted(["eu-1"]);
  const eu = cluster.at("eu-1");
  await eu.start({ ports: { disk: { ...eu.disk.ofProcess(), otherBytes } } });
  await eu.push("app", Buffer.alloc(1_000));
  return cluster;
}

test.each([true, false])("usage tells the kinds of bytes apart before any cycle (collection: %s)", async (enabled) => {
  const cluster = await SimCluster.start(["eu-1", "us-1"], { config: { gc: { enabled } } });
  await cluster.apply({ replication: [{ match: "**", minRegions: 1 }] });
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  await eu.push("app", Buffer.alloc(1_000), Buffer.alloc(20_000));
  await us.pull("app", Buffer.alloc(20_000));
  await eu.deleteManifest("old", await eu.push("old", Buffer.alloc(1_000), Buffer.alloc(300)));
  await eu.upload("app", Buffer.alloc(40));
  await cluster.world.runFor(1_000);

  expect(await usageOf(cluster)).toMatchObject([
    { node: "eu-1", stored: { requiredBytes: 21_000, cacheBytes: 0, trashBytes: 300, uploadBytes: 40 } },
    { node: "us-1", stored: { requiredBytes: 0, cacheBytes: 20_000, trashBytes: 0, uploadBytes: 0 } },
  ]);
});

test("a member that is unreachable is listed with the reason, and without figures", async () => {
  const cluster = await SimCluster.start(["eu-1", "ap-1"]);
  cluster.isolate(cluster.at("ap-1"));

  expect(await usageOf(cluster)).toEqual([
    { node: "ap-1", note: "it did not answer" },
    { node: "eu-1", stored: expect.objectContaining({ requiredBytes: 0 }), registers: expect.anything() },
  ]);
});

test("a slow count goes on in the background, and is reused for a while with its own time", async () => {
  const measured = Promise.withResolvers<number>();
  const cluster = await startWith(async () => await measured.promise);

  expect(await usageOf(cluster)).toEqual([{ node: "eu-1", note: "it is still counting" }]);
  measured.resolve(0);
  const first = await usageOf(cluster);
  await cluster.at("eu-1").push("app", Buffer.alloc(500));

  expect(first).toMatchObject([{ stored: { requiredBytes: 1_000 } }]);
  expect(await usageOf(cluster)).toEqual(first);
  await cluster.world.runFor(70_000);
  expect(await usageOf(cluster)).toMatchObject([{ stored: { requiredBytes: 1_500 } }]);
});

test("a count that fails says so", async () => {
  const cluster = await startWith(async () => await Promise.reject(new Error("EIO")));

  expect(await usageOf(cluster)).toEqual([{ node: "eu-1", note: "its count failed; see its log" }]);
});

test("a slow count of prefixes is reused, but not for another caller, or one that has lost a repository", async () => {
  const { world, metadata, timers } = await StoredNode.started();
  let nowMs = 0;
  // Each reading is a second later, so that every count is slow.
  const clock = { wallMs: () => 0, monotonicMs: () => (nowMs += 1_000) };
  const usage = new PrefixUsage({ clock, timers, metadata, workers: { signal: SIGNAL } });
  let identity = "ci";
  const prefixesFor = async (...permitted: string[]) => {
    const caller = { identity, mayList: (name: string) => permitted.includes(name) };
    const names = permitted.map((name) => parseRepositoryName(name));
    const totals = await world.run(usage.read(names, compileGlob("**"), caller));
    return totals?.prefixes.map(({ prefix }) => prefix);
  };

  expect(await prefixesFor("a/app", "b/app")).toEqual(["a", "b"]);
  expect(await prefixesFor("a/app", "b/app", "c/app")).toEqual(["a", "b"]);
  expect(await prefixesFor("a/app")).toEqual(["a"]);
  identity = "ci of another repository";
  expect(await prefixesFor("a/app", "b/app")).toEqual(["a", "b"]);
});
