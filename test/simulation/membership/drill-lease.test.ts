/** The lease of a failover drill: whom it drains, and each way in which it ends. */
import { describe, expect, test } from "vitest";
import { DRILL_LEASE_MS } from "../../../nodes/cluster/drills/drill-leases.ts";
import { SimCluster } from "../../support/simulated/sim-cluster.ts";
import { audit, begin, EU, end, FOLLOW_MS, read, renew, STARTED, startDrill, undrain } from "./leased-drill.ts";

const HOUR_MS = 3_600_000;

describe("a drill", () => {
  test("drains its region for as long as it is renewed, at any surviving node, and is audited at both ends", async () => {
    const { cluster, world, drained, renewFor, eu, us, drill } = await startDrill();

    await renewFor(us, drill, 2 * DRILL_LEASE_MS);
    await renewFor(cluster.at("ap-1"), drill, 2 * DRILL_LEASE_MS);

    expect(drained()).toEqual(EU);
    expect(await read(us, drill)).toEqual({
      ...drill,
      nodes: EU.map((node) => ({
        node,
        version: eu.node.self.version,
        answered: true,
        drained: true,
        drainedByOperator: false,
      })),
      survivors: ["ap-1", "us-1"],
    });
    await end(us, drill);
    await end(us, drill);
    await world.runFor(200);
    expect([drained(), await audit(eu)]).toEqual([[], [STARTED, "ann drill.end eu: passed"]]);
  });

  test("leaves its region serving the clients that still come", async () => {
    const { eu, drained } = await startDrill();
    const layer = Buffer.from("layer");

    await eu.push("app", layer);
    await eu.pull("app", layer);

    expect(drained()).toEqual(EU);
  });
});

describe("the region is back within the lease, and the audit log says so once,", () => {
  type Setting = Awaited<ReturnType<typeof startDrill>>;

  test.each<[string, (setting: Setting) => unknown]>([
    ["when the renewals stop", () => undefined],
    ["when the node that began the drill dies too", async ({ us }) => await us.crash()],
    ["when a drained node's clock is set back", ({ eu }) => eu.clock.shift(-HOUR_MS)],
    ["when the clock of the node that began it is set ahead", ({ us }) => us.clock.shift(HOUR_MS)],
    [
      "when a drained node restarts just before the end",
      async ({ world, eu }) => {
        await world.runFor(DRILL_LEASE_MS - 8_000);
        await eu.crash();
        await eu.start();
      },
    ],
  ])("%s", async (_, fault) => {
    const setting = await startDrill();
    const { cluster, world, drained, drainedDuring, us, drill } = setting;
    const untilMs = world.nowMs + DRILL_LEASE_MS;
    await renew(us, drill);
    await world.runFor(FOLLOW_MS);

    await fault(setting);
    await world.runFor(untilMs - 1_000 - world.nowMs);
    expect(drained()).toEqual(EU);
    await world.runFor(1_000);

    expect(await drainedDuring(20_000)).toEqual([]);
    expect(await audit(cluster.at("eu-2"))).toEqual([
      STARTED,
      expect.stringMatching(/^\w+-\d drill.end eu: expired \(it was not renewed for 30 ?s\)$/),
    ]);
  });
});

describe("an undrain", () => {
  test("of one node ends the drill for the whole region, and one in another region does not", async () => {
    const { world, drained, eu, us, drill } = await startDrill();
    expect([await undrain(eu, us), drained()]).toEqual([undefined, EU]);

    expect(await undrain(eu, eu)).toMatchObject({ id: drill.id });
    await world.runFor(200);

    expect([drained(), await audit(us)]).toEqual([[], [STARTED, "bob drill.end eu: undrained (bob undrained eu-1)"]]);
  });
});

describe("a second drill", () => {
  test("is refused while the first runs, and begins when that has ended or expired", async () => {
    const { cluster, world, drained, eu, us, drill } = await startDrill();
    const ap = cluster.at("ap-1");
    await expect(begin(ap, "us", false)).rejects.toThrow("ann is running a drill of eu");

    await end(us, drill);
    await begin(ap, "us");
    await world.runFor(DRILL_LEASE_MS + 100);
    await begin(eu, "ap");
    await world.runFor(FOLLOW_MS);

    expect(drained()).toEqual(["ap-1"]);
  });
});

test("a drill is neither begun nor renewed in its own region, nor begun for an unknown or the only one", async () => {
  const { eu, us, drill } = await startDrill();
  const refusal = { status: 409, detail: { hint: "send the request to one of ap-1, us-1" } };
  const alone = await SimCluster.start(EU);

  await expect(renew(eu, drill)).rejects.toMatchObject(refusal);
  await end(eu, drill);
  await expect(begin(eu)).rejects.toMatchObject(refusal);
  await expect(begin(us, "mars")).rejects.toMatchObject({
    status: 404,
    detail: { hint: "the regions are ap, eu, us" },
  });
  await expect(begin(alone.at("eu-1"))).rejects.toThrow("no node outside eu is healthy");
});
