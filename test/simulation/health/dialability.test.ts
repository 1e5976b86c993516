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
