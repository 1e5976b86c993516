import { describe, expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { LAZY, THREE } from "../placement/placing.ts";
import { brokenLinksOf, LAYER, NEVER_US, pushed, pushedDuringCut, REPO, UNAVAILABLE, waitAt } from "./cut-holder.ts";

describe("while the link to the only holder is cut", () => {
  test("a pull goes through a member that reaches it, which stores nothing", async () => {
    const { cluster, world, ap } = await pushedDuringCut();

    await ap.pull(REPO, LAYER);
    await world.runFor(100);

    expect(cluster.holders(LAYER)).toEqual(["eu-1", "ap-1"]);
    const legs = [cluster.wanBytes("eu", "us"), cluster.wanBytes("us", "ap"), cluster.wanBytes("eu", "ap")];
    expect(legs).toEqual([LAYER.length, LAYER.length, 0]);
    expect(brokenLinksOf(ap)).toEqual([{ node: "eu-1", stalled: false, relays: ["us-1"] }]);
  });

  test("so do a HEAD and a range, also at a node that has started during the cut", async () => {
    const { cluster, world, ap } = await pushedDuringCut();
    await ap.stop();
    await ap.start();
    await world.runFor(3_000);

    expect(await ap.head(REPO, LAYER)).toEqual({ size: LAYER.length, source: "peer:eu" });
    await ap.pull(REPO, LAYER, { start: 1_000, end: 2_000 });

    expect(cluster.wanBytes("us", "ap")).toBe(1_000);
  });

  test.for([0, 2_000])("a pull that is %i ms old at the cut loses less than 5 s, and no bytes", async (ageMs) => {
    const { cluster, world, network, eu, ap } = await pushed();
    const pulling = ap.pulling(REPO, LAYER);
    await world.runFor(ageMs);

    network.cut(eu.name, ap.name);

    expect(await world.run(pulling)).toBeLessThan(4_000 + 5_000);
    expect(cluster.wanBytes("eu", "ap") + cluster.wanBytes("us", "ap")).toBe(LAYER.length);
  });

  test("no layer passes through a region that is never for it", async () => {
    const { cluster, eu, ap } = await pushedDuringCut({ replication: [NEVER_US] });

    await expect(ap.pull(REPO, LAYER)).rejects.toMatchObject(UNAVAILABLE);

    expect(cluster.wanBytes("eu", "us")).toBe(0);
    expect(await waitAt(eu, "pullable")).toBe(false);
  });

  test("a relay refuses a caller whose region is never for the layer", async () => {
    const { cluster, world, eu, ap } = await pushedDuringCut({ replication: [{ ...LAZY, regions: { ap: "never" } }] });
    const relay = cluster.at("us-1").node.peerService(ap.node.self);

    const reading = Array.fromAsync(
      relay.readBlob(digestOf(LAYER), 0, SIGNAL, { source: { kind: "relay", holder: eu.name } }),
    );

    await expect(world.run(reading)).rejects.toMatchObject({ code: "DENIED" });
  });

  test("a write concern counts the region behind the cut", async () => {
    const writeConcern = { regions: 3, timeout: "20s", onTimeout: "fail" } as const;

    const { cluster } = await pushedDuringCut({ replication: [{ ...LAZY, writeConcern }] });

    expect(cluster.holders(LAYER)).toEqual(THREE);
  });

  test("the detour ends when the link heals", async () => {
    const { cluster, world, network, eu, ap } = await pushedDuringCut();
    network.heal(eu.name, ap.name);
    await world.runFor(2_000);

    await ap.pull(REPO, LAYER);

    expect([brokenLinksOf(ap), cluster.wanBytes("us", "ap")]).toEqual([undefined, 0]);
  });
});
