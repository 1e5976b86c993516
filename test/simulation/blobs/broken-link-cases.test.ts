/** Pulls over slow and partly broken links. `broken-links.test.ts` has the main cases of a detour. */
import { describe, expect, test } from "vitest";
import { bytesOf } from "../../support/simulated/pulling-node.ts";
import { SimCluster } from "../../support/simulated/sim-cluster.ts";
import { LAZY, push, THREE } from "../placement/placing.ts";
import {
  brokenLinksOf,
  LAYER,
  NEVER_US,
  pushed,
  pushedDuringCut,
  REPO,
  start,
  UNAVAILABLE,
  waitAt,
} from "./cut-holder.ts";

const EAGER_IN_AP = { ...LAZY, regions: { ap: "eager" } } as const;

describe("while the link to the only holder is cut", () => {
  test("with round trips of 1 s, a pull that is running at the cut ends within a client's 30 s", async () => {
    const cluster = await SimCluster.start(THREE, { wan: { latencyMs: 500 } });
    const [eu, ap, layer] = [cluster.at("eu-1"), cluster.at("ap-1"), bytesOf(400_000)];
    await cluster.apply({ replication: [LAZY] });
    await push(eu, "app:v1", Buffer.from("config"), layer);
    await cluster.world.runFor(5_000);
    const pulling = ap.pulling(REPO, layer);
    await cluster.world.runFor(1_250);

    cluster.network.cut(eu.name, ap.name);

    expect(await cluster.world.run(pulling)).toBeLessThan(30_000);
    expect(cluster.wanBytes("us", "ap")).toBeGreaterThan(0);
  });

  test.for([
    { from: "eu", to: "us" },
    { from: "us", to: "ap" },
  ])("an eager copy obeys the bandwidth limit from $from to $to", async (leg) => {
    const { cluster, world } = await pushedDuringCut({
      replication: [EAGER_IN_AP],
      bandwidth: [{ ...leg, limit: "100KB/s" }],
    });

    await world.runFor(35_000);
    const early = cluster.holders(LAYER);
    await world.runFor(15_000);

    expect([early, cluster.holders(LAYER)]).toEqual([["eu-1"], ["eu-1", "ap-1"]]);
  });

  test("another relay is used instead of that region", async () => {
    const { cluster, ap } = await pushedDuringCut({ replication: [NEVER_US] }, [...THREE, "us-2", "sa-1"]);

    await ap.pull(REPO, LAYER);

    expect([cluster.wanBytes("eu", "us"), cluster.wanBytes("eu", "sa")]).toEqual([0, LAYER.length]);
  });

  test("no detour has two relays", async () => {
    const { cluster, world, network, eu, ap } = await pushedDuringCut(undefined, [...THREE, "sa-1"]);
    network.cut(eu.name, cluster.at("us-1").name);
    network.cut(ap.name, cluster.at("sa-1").name);
    await world.runFor(5_000);

    await expect(ap.pull(REPO, LAYER)).rejects.toMatchObject(UNAVAILABLE);
  });

  test.for(["pullable", "resident"] as const)("wait confirms that the image is %s behind the cut", async (level) => {
    const { eu } = await pushedDuringCut();

    expect(await waitAt(eu, level)).toBe(true);
  });
});

describe("a slow holder is not gone", () => {
  test.for([0, 3_000, 9_000])("a pull that begins %i ms into a silence of 10 s succeeds", async (afterMs) => {
    const { world, network, eu, ap } = await pushed(["eu-1", "ap-1"]);
    network.stall(eu.name, ap.name, 10_000);
    network.stall(ap.name, eu.name, 10_000);
    await world.runFor(afterMs);

    expect(await ap.pull(REPO, LAYER)).toBeLessThan(16_000 - afterMs);
  });

  test("a pull waits out a cut if the only relay is never for its layer", async () => {
    const { cluster, world, network, eu, ap } = await pushed();
    await cluster.apply({ replication: [NEVER_US] });
    network.cut(eu.name, ap.name);
    await world.runFor(4_000);
    const healing = world.delay(4_000).then(() => network.heal(eu.name, ap.name));

    await world.run(Promise.all([ap.pulling(REPO, LAYER), healing]));

    expect(cluster.wanBytes("eu", "ap")).toBe(LAYER.length);
  });

  test("a link whose round trip jumps to 4 s stays usable", async () => {
    const { cluster, world, network, eu, ap } = await pushed(["eu-1", "ap-1"]);
    network.lay(eu.name, ap.name, { latencyMs: 4_000 });
    await world.runFor(30_000);

    await ap.pull(REPO, LAYER);

    expect(cluster.wanBytes("eu", "ap")).toBe(LAYER.length);
    expect(await waitAt(eu, "pullable")).toBe(true);
  });

  test("reads that wait for each other on a slow link are not requested again", async () => {
    const { world, network, eu, ap } = await start(["eu-1", "ap-1"]);
    const layers = Array.from({ length: 12 }, (_, index) => bytesOf(500_000, `layer ${index}`));
    // Nodes this near read each layer in one stream.
    network.set(eu.name, ap.name, { latencyMs: 1, bytesPerSecond: 100_000 });
    await push(eu, "app:v1", ...layers);
    await world.runFor(3_000);

    const tookMs = await world.run(Promise.all(layers.map(async (layer) => await ap.pulling(REPO, layer))));

    expect(Math.max(...tookMs)).toBeLessThan(62_000);
  });

  test("a redial closes no connection that is delivering", async () => {
    const { world, network, eu, ap } = await pushed(["eu-1", "ap-1"]);
    network.set(eu.name, ap.name, { bytesPerSecond: 200_000 });
    const pulling = ap.pulling(REPO, LAYER);
    await world.runFor(1_000);

    network.cutOneWay(eu.name, ap.name, ["control", "metadata"]);

    expect(await world.run(pulling)).toBeLessThan(22_000);
  });

  test("a pull from a holder that has long been dead fails at once", async () => {
    const { cluster, world, eu, ap } = await pushed();
    cluster.isolate(eu);
    await world.runFor(20_000);
    const beganMs = world.nowMs;

    await expect(ap.pull(REPO, LAYER)).rejects.toMatchObject(UNAVAILABLE);

    expect(world.nowMs - beganMs).toBeLessThan(200);
  });

  test("the next pull resumes the transfer of one that has failed", async () => {
    const { cluster, world, eu, ap } = await pushed(["eu-1", "ap-1"]);
    const first = ap.pulling(REPO, LAYER).catch((error: unknown) => error);
    await world.runFor(2_500);
    const heal = cluster.isolate(eu);
    expect(await world.run(first)).toMatchObject(UNAVAILABLE);
    heal();
    await world.runFor(1_000);

    await ap.pull(REPO, LAYER);

    expect(cluster.wanBytes("eu", "ap")).toBe(LAYER.length);
  });
});

describe("a link that passes calls, but no layers", () => {
  test("is reported and avoided, until a probe passes", async () => {
    const { world, network, eu, ap } = await pushed();
    const gauge = () => ap.telemetry.read("meridian_peer_link_stalled", { peer: "eu-1" });
    network.cutOneWay(eu.name, ap.name, ["blobs"]);

    expect(await ap.pull(REPO, LAYER)).toBeLessThan(15_000);
    await world.runFor(60_000);
    expect([brokenLinksOf(ap), gauge()]).toEqual([[{ node: "eu-1", stalled: true, relays: ["us-1"] }], 1]);
    expect(await ap.pull(REPO, Buffer.from("config"))).toBeLessThan(1_000);

    network.heal(eu.name, ap.name);
    await world.runFor(2_000);
    expect([brokenLinksOf(ap), gauge()]).toEqual([undefined, 0]);
  });

  test("is also found and avoided if only handshakes pass, as when no TLS connection can be opened", async () => {
    const writeConcern = { regions: 3, timeout: "15s", onTimeout: "fail" } as const;
    const { cluster, world, network, eu, ap } = await start(THREE, { replication: [{ ...LAZY, writeConcern }] });
    network.cutOneWay(eu.name, ap.name, ["metadata", "blobs"]);
    await world.runFor(30_000);
    expect(brokenLinksOf(ap)).toEqual([{ node: "eu-1", stalled: true, relays: ["us-1"] }]);

    await push(eu, "app:v1", LAYER);
    expect(cluster.holders(LAYER)).toEqual(THREE);

    network.heal(eu.name, ap.name);
    await world.runFor(2_000);
    expect(brokenLinksOf(ap)).toBeUndefined();
  });

  test("is found by a batch of small layers", async () => {
    const { cluster, world, network, eu, ap } = await start();
    const small = bytesOf(100_000);
    await push(eu, "app:v1", small);
    network.cutOneWay(eu.name, ap.name, ["blobs"]);

    await cluster.apply({ replication: [EAGER_IN_AP] });
    await world.runFor(12_000);

    expect(cluster.holders(small)).toEqual(["eu-1", "ap-1"]);
  });

  test("makes no image pullable", async () => {
    const { network, eu, ap } = await pushed(["eu-1", "ap-1"]);
    network.cutOneWay(eu.name, ap.name, ["blobs"]);

    await expect(ap.pull(REPO, LAYER)).rejects.toMatchObject(UNAVAILABLE);

    expect(await waitAt(eu, "pullable")).toBe(false);
  });
});
