/** What a node on an empty disk does to the cluster's immutable tags. */
import { expect, test } from "vitest";
import { registerAt } from "../../../cluster-sim/checkers/honesty.ts";
import { rowsOfDump } from "../../../nodes/storage/backup/metadata-dump.ts";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import { targetOf, winnerOf } from "../../../shared/crdt/register.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { setMark } from "../../support/simulated/set-mark.ts";
import { Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { named, Repository } from "./repository.ts";

const [RELEASE, REBUILD] = [named("release"), named("rebuild")];
const V1 = { kind: "tag", repo: parseRepositoryName("ci/app"), tag: parseTag("v1") } as const;

async function awaitCatchUp(member: Member): Promise<void> {
  await member.run(async ({ newNode }) => await newNode.awaitCatchUp(SIGNAL));
}

/** A cluster with the immutable tag v1, and a new node that cannot reach it until `meet`. */
async function startApart(names: readonly string[], config: object) {
  const cluster = await SimCluster.start(names, { config: names.length === 1 ? { join: [] } : {} });
  const eu = new Repository(cluster.at("eu-1"));
  await cluster.apply({ immutable: [{ match: "**", tags: "v*" }] });
  for (const tag of ["v1", "latest"]) await eu.push(RELEASE, tag);
  // So that the catch-up takes seconds.
  for (let index = 0; index < 20; index += 1) await eu.push(named("x".repeat(4_000 + index)));
  await cluster.world.runFor(5_000);
  await cluster.members.find(({ name }) => name === "us-1")?.stop();
  const us = new Repository(new Member(cluster, "us-1"));
  const heal = cluster.isolate(us.member);
  cluster.network.heal(us.member.name, us.member.name);
  await us.member.start({ config });
  await cluster.world.runFor(3_000);

  /** Returns every image that v1 showed in eu meanwhile. */
  const meet = async (): Promise<readonly unknown[]> => {
    heal();
    cluster.network.set(eu.member.name, us.member.name, { latencyMs: 50, bytesPerSecond: 20_000 });
    const shown = new Set<unknown>();
    for (let step = 0; step < 1_500; step += 1) {
      await cluster.world.runFor(20);
      const register = await cluster.world.run(registerAt(eu.member.node, V1));
      shown.add(register && targetOf(winnerOf(register)));
    }
    return [...shown];
  };
  return { cluster, eu, us, meet };
}

test.each([
  ["has no join", ["eu-1", "us-1"], { join: [] }],
  ["names only itself in join", ["eu-1", "us-1"], { join: ["us-1.test:7000"] }],
  ["was forced solo", ["eu-1", "us-1"], { forceSolo: true }],
  ["was forced solo, beside a cluster of one node", ["eu-1"], { forceSolo: true }],
])("a push at a new node that %s never replaces an immutable tag, also after a restart", async (_, names, config) => {
  const { eu, us, meet } = await startApart(names, config);
  await awaitCatchUp(us.member);
  for (const tag of ["v1", "v2", "latest"]) await us.push(REBUILD, tag);
  await us.member.crash();
  await us.member.start({ config: { ...config, forceSolo: false } });

  expect(await meet()).toEqual([RELEASE.digest]);

  for (const region of [eu, us]) {
    const shown = [await region.resolve("v1"), await region.resolve("v2"), await region.resolve("latest")];
    expect(shown).toEqual([RELEASE.digest, REBUILD.digest, REBUILD.digest]);
    expect(await region.conflicts()).toEqual(["latest"]);
  }
  await awaitCatchUp(us.member);
});

test.each(["us-1", "us-2"])(
  "two new nodes that take themselves for a new cluster give up what %s has put under an immutable tag",
  async (name) => {
    const cluster = await SimCluster.start(["eu-1"], { config: { join: [] } });
    const eu = new Repository(cluster.at("eu-1"));
    await cluster.apply({ immutable: [{ match: "**", tags: "v*" }] });
    for (const tag of ["v1", "latest"]) await eu.push(RELEASE, tag);
    await cluster.world.runFor(5_000);
    const [first, second] = [new Member(cluster, "us-1"), new Member(cluster, "us-2")];
    await first.start({ config: { join: [] } });
    await second.start({ config: { join: ["us-1.test:7000"] } });
    await cluster.world.runFor(5_000);
    const us = new Repository(name === "us-1" ? first : second);
    await awaitCatchUp(us.member);
    for (const tag of ["v1", "latest"]) await us.push(REBUILD, tag);

    await first.stop();
    await first.start({ config: { join: ["eu-1.test:7000"] } });
    await cluster.world.runFor(30_000);

    for (const region of [eu, us]) {
      expect([await region.resolve("v1"), await region.resolve("latest")]).toEqual([RELEASE.digest, REBUILD.digest]);
    }
  },
);

test("a delete at such a node does not remove an immutable tag", async () => {
  const { us, meet } = await startApart(["eu-1", "us-1"], { join: [] });
  await us.push(REBUILD, "v1");
  await us.remove("v1");

  expect(await meet()).toEqual([RELEASE.digest]);
  expect(await us.resolve("v1")).toBe(RELEASE.digest);
});

test("a new node with join refuses clients through a restart, until it has caught up", async () => {
  const { cluster, us, meet } = await startApart(["eu-1", "us-1"], {});
  await expect(awaitCatchUp(us.member)).rejects.toThrow("it is new, and waits for eu-1.test:7000");
  await us.member.crash();
  await us.member.start();
  await expect(awaitCatchUp(us.member)).rejects.toMatchObject({ status: 503 });
  await cluster.world.runFor(60_000);
  await expect(awaitCatchUp(us.member)).rejects.toMatchObject({ status: 503 });

  await meet();

  await awaitCatchUp(us.member);
  await expect(us.push(REBUILD, "v1")).rejects.toThrow("immutable");
});

test("a node that has served without a catch-up under release 0.2.0 goes on serving", async () => {
  const { cluster, us, meet } = await startApart(["eu-1", "us-1"], {});
  await us.push(REBUILD, "v1");
  await us.member.stop();
  await setMark(cluster, us.member, "catching-up", 1);
  await us.member.start();

  await awaitCatchUp(us.member);
  expect(await meet()).toEqual([RELEASE.digest]);
});

test("the nodes of a new cluster that start together let their first clients wait, and refuse none", async () => {
  const cluster = await SimCluster.start([]);
  const members = ["eu-1", "us-1", "ap-1"].map((name) => new Member(cluster, name));
  const config = { join: members.map(({ name }) => `${name}.test:7000`) };
  for (const member of members) await member.start({ config });

  const waits = members.map(async ({ node }) => await node.operations.newNode.awaitCatchUp(SIGNAL));

  await expect(cluster.world.run(Promise.all(waits))).resolves.toHaveLength(3);
});

test("a backup of a node that has just joined waits for its first catch-up, so a restore does not wait for the cluster", async () => {
  const cluster = await SimCluster.start(["eu-1"], { config: { join: [] } });
  await new Repository(cluster.at("eu-1")).push(RELEASE, "v1");
  const us = new Member(cluster, "us-1");
  cluster.network.set(cluster.at("eu-1").name, us.name, { latencyMs: 100 });
  await us.start({ config: { join: ["eu-1.test:7000"] } });

  const rows = await us.run(async ({ backups }) => {
    const { id } = await backups.begin();
    return await Array.fromAsync(rowsOfDump(await backups.metadata(id, SIGNAL)), ({ key }) => keys.keyOf(key));
  });

  expect(rows).toContain(keys.registerRow(V1));
  expect(rows).not.toContain(keys.SAVED_STATES.row("catching-up"));
});
