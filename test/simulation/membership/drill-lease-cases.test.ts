/** The lease of a failover drill under restarts, restores and partitions. `drill-lease.test.ts` has the main cases. */
import { describe, expect, test } from "vitest";
import { DRILL_LEASE_MS, SURVIVOR_SILENCE_MS } from "../../../nodes/cluster/drills/drill-leases.ts";
import { Member, SIGNAL, type SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AUTH } from "../accounts/secure-cluster.ts";
import { audit, begin, EU, end, FOLLOW_MS, read, renew, STARTED, start, startDrill, undrain } from "./leased-drill.ts";

async function drainByOperator(member: Member): Promise<void> {
  await member.run(async ({ drain }) => await drain.set(member.name, true, "bob"));
}

describe("a drill", () => {
  test("writes nothing when it is renewed", async () => {
    const { cluster, renewFor, us, drill } = await startDrill();
    const ops = () => cluster.living.map(({ metadata }) => metadata.versionVector());
    const before = structuredClone(ops().map((vector) => [...vector.entries()]));

    await renewFor(us, drill, 5 * 60_000);

    expect(ops().map((vector) => [...vector.entries()])).toEqual(before);
  });

  test("that only observes drains nobody, and outlasts the loss and the return of its region", async () => {
    const { cluster, drainedDuring, renewFor, eu, us } = await start();
    const drill = await begin(us, "eu", false);
    expect(await drainedDuring(5_000)).toEqual([]);

    await cluster.at("eu-2").crash();
    const heal = cluster.isolate(eu);
    await renewFor(us, drill, 3 * DRILL_LEASE_MS);
    heal();
    await cluster.at("eu-2").start();
    await renewFor(us, drill, DRILL_LEASE_MS);

    expect(await audit(us)).toEqual(["ann drill.start eu: only observes"]);
  });

  test("is not ended by a surviving node that was cut off for longer than the lease", async () => {
    const { cluster, drained, renewFor, us, drill } = await startDrill();

    const heal = cluster.isolate(cluster.at("ap-1"));
    await renewFor(us, drill, 3 * DRILL_LEASE_MS);
    heal();
    await renewFor(us, drill, DRILL_LEASE_MS);

    expect([drained(), await audit(us)]).toEqual([EU, [STARTED]]);
  });

  test("drains a node that restarts or joins while it runs", async () => {
    const { cluster, drained, renewFor, eu, us, drill } = await startDrill();
    const joiner = new Member(cluster, "eu-3");

    await eu.crash();
    await eu.start();
    await joiner.start({ config: AUTH });
    await renewFor(us, drill, 15_000);

    const { nodes } = await read(us, drill);
    expect([drained(), nodes.filter((node) => node.drained).map(({ node }) => node)]).toEqual([EU, [...EU, "eu-3"]]);
  });
});

describe("a dead drill drains no node", () => {
  test("that is restored from a backup made during the drill, even while it hears of no end", async () => {
    const { cluster, world, drainedDuring, eu, us, drill } = await startDrill();
    const backup = await eu.backUp();
    await end(us, drill);
    await world.runFor(FOLLOW_MS);
    const heal = cluster.isolate(eu);

    await eu.restartOn(backup);

    expect(await drainedDuring(2 * DRILL_LEASE_MS)).toEqual([]);
    heal();
    expect(await drainedDuring(DRILL_LEASE_MS)).toEqual([]);
    expect(await audit(eu)).toEqual([STARTED, "ann drill.end eu: passed"]);
  });

  test("that learns of its start only after a partition, when nobody has stored its end", async () => {
    const { cluster, world, drainedDuring, eu, us } = await start(["eu-1", "us-1", "ap-1"]);
    const heal = cluster.isolate(us);
    await world.runFor(5_000);
    const drill = await begin(us);
    await world.runFor(2 * DRILL_LEASE_MS);
    expect((await read(us, drill)).ended).toBeUndefined();

    heal();

    expect(await drainedDuring(2 * DRILL_LEASE_MS)).toEqual([]);
    expect((await read(eu, drill)).ended).toMatchObject({ reason: "expired" });
  });

  test("when its command wakes up and renews it", async () => {
    const { cluster, world, drainedDuring, us } = await start();
    const heal = cluster.isolate(us);
    const drill = await begin(us);
    await world.runFor(DRILL_LEASE_MS + 1_000);

    expect((await renew(us, drill)).ended).toMatchObject({ reason: "expired" });
    heal();
    expect(await drainedDuring(10_000)).toEqual([]);
  });
});

describe("an undrain", () => {
  test("wins over renewals and an outcome at a node that has not heard of it", async () => {
    const { cluster, world, drainedDuring, renewFor, eu, us, drill } = await startDrill();
    const heal = cluster.isolate(us);
    await undrain(eu, eu);
    await renewFor(us, drill, 10_000);
    await end(us, drill);

    heal();

    expect(await drainedDuring(5_000)).toEqual([]);
    await world.runFor(5_000);
    expect((await renew(us, drill)).ended).toMatchObject({ reason: "undrained", actor: "bob" });
    expect(await audit(us)).toEqual([STARTED, "bob drill.end eu: undrained (bob undrained eu-1)"]);
  });
});

test("an operator's drain neither ends a drill nor ends with it", async () => {
  const { world, eu, us } = await start();
  await drainByOperator(eu);
  const drill = await begin(us);
  await world.runFor(FOLLOW_MS);
  expect((await read(us, drill)).nodes[0]).toMatchObject({ drained: true, drainedByOperator: true });

  await end(us, drill);
  await world.runFor(FOLLOW_MS);

  expect(eu.node.health().checks.flatMap(({ name, isPassing }) => (isPassing ? [] : name))).toEqual(["drain"]);
});

const AILMENTS: [string, (member: Member, cluster: SimCluster) => unknown, number][] = [
  ["is fenced", ({ node }) => node.writes.fence(new Error("the disk has failed")), FOLLOW_MS],
  ["is drained by an operator", drainByOperator, 200],
  ["is stopping", ({ node }) => node.announceStop(), FOLLOW_MS],
  ["crashes", async (member) => await member.crash(), SURVIVOR_SILENCE_MS + FOLLOW_MS],
  ["is cut off", (member, cluster) => cluster.isolate(member), SURVIVOR_SILENCE_MS + FOLLOW_MS],
];

describe.each(AILMENTS)("when the last healthy survivor %s", (_, impair, withinMs) => {
  test("the region returns without the command", async () => {
    const { cluster, world, drained, renewFor, eu, us, drill } = await startDrill();
    await impair(cluster.at("ap-1"), cluster);
    await renewFor(us, drill, 10_000);
    expect(drained()).toEqual(EU);

    await impair(us, cluster);
    await world.runFor(withinMs);

    expect(drained()).toEqual([]);
    await world.runFor(FOLLOW_MS);
    expect(await audit(eu)).toEqual([
      STARTED,
      expect.stringMatching(/unhealthy \(eu-. reached no healthy node outside eu\)/),
    ]);
  });

  test("no drill begins", async () => {
    const { cluster, world, us } = await start(["eu-1", "us-1", "ap-1"]);
    await drainByOperator(us);
    await end(us, await begin(us));

    await impair(cluster.at("ap-1"), cluster);
    await world.runFor(1_000);

    await expect(begin(us)).rejects.toMatchObject({
      status: 409,
      message: expect.stringContaining("no node outside eu"),
    });
  });
});

describe("a second drill", () => {
  test("that begins at the same node at the same moment is refused", async () => {
    const { us } = await start();

    const results = await us.run(
      async ({ manageDrills }) =>
        await Promise.allSettled(
          ["eu", "ap"].map(async (region) => await manageDrills.begin({ region, drain: true, actor: "ann" }, SIGNAL)),
        ),
    );

    expect(results.map(({ status }) => status).toSorted()).toEqual(["fulfilled", "rejected"]);
  });

  test("that begins in the other region at the same moment ends, and never are both regions drained", async () => {
    const { world, drainedDuring, eu, us } = await start(["eu-1", "us-1"]);
    const beginning = async ({ node }: Member, region: string) =>
      await node.operations.manageDrills.begin({ region, drain: true, actor: "ann" }, SIGNAL);

    const drills = await world.run(Promise.all([beginning(us, "eu"), beginning(eu, "us")]));

    expect(await drainedDuring(10_000)).toHaveLength(1);
    const reasons = await Array.fromAsync(drills, async (drill) => (await read(us, drill)).ended?.reason ?? "running");
    expect(reasons.toSorted()).toEqual(["conflict", "running"]);
  });

  test("on the other side of a partition ends when that heals", async () => {
    const { cluster, world, drained, us } = await start(["eu-1", "us-1", "ap-1", "sa-1"]);
    for (const left of ["eu-1", "us-1"]) {
      for (const right of ["ap-1", "sa-1"]) cluster.network.cut(cluster.at(left).name, cluster.at(right).name);
    }
    await world.runFor(5_000);
    await begin(us, "eu");
    const second = await begin(cluster.at("sa-1"), "ap");
    await world.runFor(5_000);
    expect(drained()).toEqual(["eu-1", "ap-1"]);

    cluster.healAll();
    await world.runFor(10_000);

    expect([drained(), (await read(us, second)).ended?.reason]).toEqual([["eu-1"], "conflict"]);
  });
});
