/** A node that reaches no member, beside others of its region. A cut blocks only the peer ports. */
import { describe, expect, test } from "vitest";
import { allowsReadiness, allowsServing } from "../../../nodes/cluster/health/health-checks.ts";
import { ANSWER_TTL_MS } from "../../../nodes/cluster/health/watch-isolation.ts";
import { type Member, SimCluster } from "../../support/simulated/sim-cluster.ts";

const BALANCER = "http://us.test";

async function start(names = ["eu-1", "us-1", "us-2"]) {
  const cluster = await SimCluster.start(names);
  return { cluster, world: cluster.world, eu: cluster.at("eu-1"), us1: cluster.at("us-1"), us2: cluster.at("us-2") };
}

/** The nodes of us advertise a load balancer, which sends each request to the next of `targets`. */
async function startBalanced(targets: readonly string[]) {
  const cluster = SimCluster.unstarted(["eu-1", "us-1", "us-2", "us-3"]);
  for (const member of cluster.members) await member.start(member.region === "us" ? { registry: BALANCER } : {});
  let turn = 0;
  cluster.network.registries.listen(BALANCER, () => {
    turn += 1;
    return cluster.members.find(({ name }) => name === targets[turn % targets.length])?.listening;
  });
  await cluster.world.runFor(5_000);
  return cluster;
}

function isRed({ node }: Member): boolean {
  const { checks, traffic } = node.health();
  return [...checks, ...traffic].some(({ isPassing }) => !isPassing);
}

/** Returns the colours that each running node has shown, one for each change. */
async function colours({ world, members }: SimCluster, forMs: number): Promise<Record<string, string>> {
  const shown = new Map<string, string[]>();
  for (let ms = 0; ms < forMs; ms += 100) {
    for (const member of members.filter(({ listening }) => listening !== undefined)) {
      const own = shown.getOrInsert(member.name, []);
      const colour = isRed(member) ? "red" : "green";
      if (own.at(-1) !== colour) own.push(colour);
    }
    await world.runFor(100);
  }
  return Object.fromEntries([...shown].map(([name, own]) => [name, own.join(" ")]));
}

describe("an isolated node beside a healthy one", () => {
  test("turns red within 10 s, for pods too, stays ready, and is green as soon as it reaches a member", async () => {
    const { cluster, world, us2 } = await start();

    const heal = cluster.isolate(us2);

    expect(await colours(cluster, 10_000)).toEqual({ "eu-1": "green", "us-1": "green", "us-2": "green red" });
    const { checks } = us2.node.health();
    expect(checks.every(allowsReadiness)).toBe(true);
    expect(checks.filter((check) => !allowsServing(check)).map(({ reason }) => reason)).toEqual([
      "it reaches no member, but us-1 does; check the peer port and the peer certificate",
    ]);
    // Where only its own calls fail, an impaired member still reaches it, and must not count on it.
    expect(us2.node.operations.clusterView.report().isImpaired).toBe(true);
    heal();
    await world.runFor(1_500);
    expect(isRed(us2)).toBe(false);
  });

  test("never becomes a ready pod when it restarts in its isolation", async () => {
    const { cluster, world, us2 } = await start();
    cluster.isolate(us2);
    await us2.crash();
    await us2.start();

    for (let ms = 0; ms < 20_000; ms += 100) {
      const { checks, catchUp } = us2.node.health();
      expect([ms, [...checks, catchUp].every(allowsServing)]).toEqual([ms, false]);
      await world.runFor(100);
    }
  });

  test("finds the only healthy node of a large region, and stays red", async () => {
    const { cluster } = await start(["eu-1", ...[1, 2, 3, 4, 5, 6, 7].map((number) => `us-${number}`)]);
    const isolated = cluster.members.slice(1, -1);

    for (const member of isolated) cluster.isolate(member);

    const expected = Object.fromEntries(isolated.map(({ name }) => [name, "green red"]));
    expect(await colours(cluster, 25_000)).toEqual({ "eu-1": "green", ...expected, "us-7": "green" });
  });

  test("stays red behind a load balancer that also leads to itself, to another isolated node and to none", async () => {
    const cluster = await startBalanced(["us-1", "us-2", "us-3", "down"]);

    for (const name of ["us-2", "us-3"]) cluster.isolate(cluster.at(name));

    const expected = { "eu-1": "green", "us-1": "green", "us-2": "green red", "us-3": "green red" };
    expect(await colours(cluster, 60_000)).toEqual(expected);
  });

  type Setting = Awaited<ReturnType<typeof start>>;
  test.each<[string, number, (setting: Setting) => unknown]>([
    ["is isolated too", 5_000, ({ cluster, us1 }) => cluster.isolate(us1)],
    [
      "is drained",
      1_500,
      async ({ us1 }) => await us1.run(async ({ drain }) => await drain.set(us1.name, true, "test")),
    ],
    ["is down", ANSWER_TTL_MS + 1_500, async ({ us1 }) => await us1.crash()],
  ])("takes clients again when the healthy one %s", async (_, withinMs, fail) => {
    const setting = await start();
    const { cluster, world, us2 } = setting;
    cluster.isolate(us2);
    await world.runFor(10_000);

    await fail(setting);

    expect(await colours(cluster, withinMs)).toMatchObject({ "us-2": "red green" });
  });
});

describe("no node turns red", () => {
  const GREEN = { "eu-1": "green", "us-1": "green", "us-2": "green" };

  test("or asks when a region is partitioned as a whole", async () => {
    const { cluster, eu } = await start();

    cluster.isolate(eu);

    expect([await colours(cluster, 30_000), cluster.network.registries.asked]).toEqual([GREEN, 0]);
  });

  test("when all links fail and heal, for one node a little earlier than for the other", async () => {
    const { cluster, eu, us1, us2 } = await start();
    const heal = cluster.isolate(us2);
    const shown = [await colours(cluster, 2_000)];
    cluster.network.cut(eu.name, us1.name);
    shown.push(await colours(cluster, 30_000));
    cluster.network.heal(eu.name, us1.name);
    shown.push(await colours(cluster, 2_000));
    heal();
    shown.push(await colours(cluster, 5_000));

    expect(shown).toEqual([GREEN, GREEN, GREEN, GREEN]);
  });

  test("when all others are down", async () => {
    const { cluster, eu, us1 } = await start();

    await eu.crash();
    await us1.crash();

    expect(await colours(cluster, 30_000)).toEqual({ "us-2": "green" });
  });

  test.each(["us-2", "eu-1"])("when the load balancer leads an isolated us-2 only to %s", async (target) => {
    const cluster = await startBalanced([target]);

    cluster.isolate(cluster.at("us-2"));

    expect(await colours(cluster, 30_000)).toEqual({ ...GREEN, "us-3": "green" });
    expect(cluster.network.registries.asked).toBeGreaterThan(0);
  });
});
