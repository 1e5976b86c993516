/** Members fetch a node's changes by dialling it, so a node that none can dial keeps its pushes to itself. */
import { expect, test } from "vitest";
import { allowsServing, isReady } from "../../../nodes/cluster/health/health-checks.ts";
import type { Ports } from "../../../nodes/ports/ports.ts";
import { sampleSeeds } from "../../support/runner/effort.ts";
import { type Member, SimCluster } from "../../support/simulated/sim-cluster.ts";

const RED = [expect.stringMatching(/^no member can dial it at dc-1.test:7000, .* and (eu|us)-1 does better$/)];

/** The nodes in `blocked` cannot open a connection to dc-1, which can still dial them, as through NAT. */
async function startCluster(...blockedAtFirst: readonly string[]) {
  const blocked = new Set(blockedAtFirst);
  const cluster = SimCluster.unstarted(["eu-1", "us-1", "dc-1"]);
  const peers: Ports["peers"] = (ownInfo) => ({
    dial: (address) => {
      const isBlocked = address === "dc-1.test:7000" && blocked.has(ownInfo().node);
      return cluster.network.peers(ownInfo).dial(isBlocked ? "closed.test:7000" : address);
    },
  });
  for (const member of cluster.members) await member.start({ config: { join: ["eu-1.test:7000"] }, ports: { peers } });
  await cluster.world.runFor(20_000);
  return {
    cluster,
    world: cluster.world,
    blocked,
    eu: cluster.at("eu-1"),
    us: cluster.at("us-1"),
    dc: cluster.at("dc-1"),
  };
}

function failures({ node }: Member): readonly (string | undefined)[] {
  const { checks, traffic } = node.health();
  return [...checks, ...traffic].filter(({ isPassing }) => !isPassing).map(({ reason }) => reason);
}

/** Returns every reason for which any node was red during that time. */
async function failuresDuring({ world, members }: SimCluster, forMs: number): Promise<readonly unknown[]> {
  const seen = new Set<string | undefined>();
  for (let ms = 0; ms < forMs; ms += 250) {
    await world.runFor(250);
    for (const reason of members.flatMap(failures)) seen.add(reason);
  }
  return [...seen];
}

test("a node that no member can dial fails only /healthz/region, until one can", async () => {
  const { world, blocked, eu, us, dc } = await startCluster("eu-1", "us-1");

  const health = dc.node.health();
  expect([failures(dc), failures(eu), failures(us)]).toEqual([RED, [], []]);
  expect([isReady(health), [...health.checks, health.catchUp].every(allowsServing)]).toEqual([true, true]);

  blocked.delete("us-1");
  await world.runFor(10_000);
  expect(failures(dc)).toEqual([]);
});

test("a node turns red within 20 s when a firewall closes its peer port", async () => {
  const { world, blocked, eu, us, dc } = await startCluster();

  blocked.add("eu-1").add("us-1");
  // A firewall spares established connections.
  for (const member of [eu, us]) {
    await member.stop();
    await member.start();
  }
  await world.runFor(20_000);

  expect(failures(dc)).toEqual(RED);
});

test("a node that one member can dial stays green, and its pushes reach the other too", async () => {
  const { cluster, eu, dc } = await startCluster("eu-1");

  await dc.push("app", Buffer.from("layer"));

  expect(await failuresDuring(cluster, 60_000)).toEqual([]);
  expect(eu.node.operations.clusterView.report().stateHash).toBe(dc.node.operations.clusterView.report().stateHash);
});

test.each<[string, (cluster: SimCluster, other: Member) => unknown]>([
  ["out of reach", (cluster, other) => cluster.isolate(other)],
  ["fenced", (_, other) => other.node.writes.fence(new Error("the disk has failed"))],
  ["stopping", (_, other) => other.node.announceStop()],
])("a node that no member can dial is green while all others are %s", async (_, impair) => {
  const { cluster, world, eu, us, dc } = await startCluster("eu-1", "us-1");
  impair(cluster, eu);
  await world.runFor(10_000);
  expect(failures(dc)).toEqual(RED);

  impair(cluster, us);
  await world.runFor(10_000);

  expect(failures(dc)).toEqual([]);
});

test.each(sampleSeeds(2, 50))("partitions, also in one direction, leave every node green (seed %i)", async (seed) => {
  const { cluster } = await startCluster();
  const { network, members } = cluster;
  const random = cluster.world.prngFor(`partitions ${seed}`);
  const links = members.flatMap((source) =>
    members.filter((target) => target !== source).map((target) => [source.name, target.name] as const),
  );

  for (let round = 0; round < 20; round += 1) {
    for (const link of links) {
      if (random.fraction() < 0.35) network.cutOneWay(...link);
      else network.healOneWay(...link);
    }

    expect(await failuresDuring(cluster, random.fraction() * 40_000)).toEqual([]);
  }
});

const REGION_RED = [
  expect.stringMatching(/^no other region can dial dc at dc-\d.test:7000, .* and eu-\d does better$/),
];

/** Nodes of eu cannot open a connection to the nodes in `closed`. Those of dc can all dial each other. */
async function startRegions(...closedAtFirst: readonly string[]) {
  const closed = new Set(closedAtFirst);
  const cluster = SimCluster.unstarted(["eu-1", "eu-2", "dc-1", "dc-2", "dc-3"]);
  const peers: Ports["peers"] = (ownInfo) => ({
    dial: (address) => {
      const isBlocked = ownInfo().region === "eu" && closed.has(address.replace(".test:7000", ""));
      return cluster.network.peers(ownInfo).dial(isBlocked ? "closed.test:7000" : address);
    },
  });
  for (const member of cluster.members) await member.start({ config: { join: ["eu-1.test:7000"] }, ports: { peers } });
  await cluster.world.runFor(20_000);
  return { cluster, world: cluster.world, closed, eu: cluster.members.slice(0, 2) };
}

test("all nodes of a region that no other region can dial are red, until one of them can be dialled", async () => {
  const { cluster, world, closed } = await startRegions("dc-1", "dc-2", "dc-3");
  expect(cluster.members.map(failures)).toEqual([[], [], REGION_RED, REGION_RED, REGION_RED]);

  closed.delete("dc-2");
  await world.runFor(15_000);

  expect(await failuresDuring(cluster, 30_000)).toEqual([]);
});

test("a region that no other can dial stays red while one of its nodes restarts", async () => {
  const { cluster, world } = await startRegions("dc-1", "dc-2", "dc-3");

  await cluster.at("dc-3").stop();
  await world.runFor(40_000);
  await cluster.at("dc-3").start();

  for (let second = 0; second < 30; second += 1) {
    await world.runFor(1_000);
    expect(failures(cluster.at("dc-1"))).toEqual(REGION_RED);
  }
});

test("a region with one node that another region can dial stays green, and its pushes leave", async () => {
  const { cluster, eu } = await startRegions("dc-1", "dc-3");

  await cluster.at("dc-1").push("app", Buffer.from("layer"));

  expect(await failuresDuring(cluster, 60_000)).toEqual([]);
  const hashes = [...eu, cluster.at("dc-1")].map(({ node }) => node.operations.clusterView.report().stateHash);
  expect(new Set(hashes).size).toBe(1);
});

test.each<[string, (cluster: SimCluster, other: Member) => unknown]>([
  ["out of reach", (cluster, other) => cluster.isolate(other)],
  ["stopping", (_, other) => other.node.announceStop()],
])("a region that no other can dial is green while the others are %s", async (_, impair) => {
  const { cluster, world, eu } = await startRegions("dc-1", "dc-2", "dc-3");

  for (const member of eu) impair(cluster, member);
  await world.runFor(10_000);

  expect(cluster.members.slice(2).flatMap(failures)).toEqual([]);
});

test("a region that no other can dial never counts its own nodes as healthier", async () => {
  const { cluster, closed, eu } = await startRegions();
  for (const name of ["dc-1", "dc-2", "dc-3"]) closed.add(name);
  for (const member of eu) await member.stop();
  for (const member of eu) {
    await member.start();
    member.node.announceStop();
  }

  // The nodes notice it at different times.
  expect(await failuresDuring(cluster, 40_000)).not.toContainEqual(expect.stringContaining("can dial"));
});

test.each(sampleSeeds(1, 30))("partitions between regions of several nodes leave all green (seed %i)", async (seed) => {
  const { cluster, eu } = await startRegions();
  const { network, members } = cluster;
  const random = cluster.world.prngFor(`partitions ${seed}`);
  const links = eu.flatMap(({ name }) => members.slice(2).map((other) => [name, other.name] as const));

  for (let round = 0; round < 10; round += 1) {
    const share = random.fraction() * 1.5;
    for (const [left, right] of links) {
      for (const link of [[left, right] as const, [right, left] as const]) {
        if (random.fraction() < share) network.cutOneWay(...link);
        else network.healOneWay(...link);
      }
    }

    expect(await failuresDuring(cluster, random.fraction() * 40_000)).toEqual([]);
  }
});
