/** Replication in large clusters, and over slow or flapping links. `replication.test.ts` has the main cases. */
import { describe, expect, test } from "vitest";
import type { PublisherFrame } from "../../../nodes/ports/peers.ts";
import { imageNamed } from "../../support/fixtures/metadata-fixture.ts";
import { numberedCluster, startNumbered } from "../../support/simulated/numbered-cluster.ts";
import { altered, end, pullsFrom, pushAt, shown, streamsOf } from "./replicating.ts";

describe("beyond twelve nodes", () => {
  const CROWD = { nodes: 18, regions: 3 } as const;

  test("each replicates from its own region and a few others, and still receives every op by a stream", async () => {
    const cluster = await startNumbered(CROWD);
    await cluster.world.runFor(3_000);
    for (let number = 1; number <= 6; number += 1) {
      await pushAt(cluster, number * 2, imageNamed(`image ${number}`));
      await cluster.world.runFor(100);
    }

    const asked = cluster.living.flatMap((node) => [0, 1, 2].map((region) => pullsFrom(node, `region-${region}`)));
    expect(cluster.isLevel()).toBe(true);
    expect(Math.max(...asked)).toBe(0);
    expect(Math.max(...cluster.living.map(streamsOf))).toBeLessThan(cluster.names.length - 1);
    await end(cluster);
  });

  test("what a relay fails to pass on is learned within a second from the heads of the others", async () => {
    const isOn = { value: false };
    const cluster = numberedCluster({
      ...CROWD,
      // Streams within the third region bring no ops, as if its relays were deaf or dead.
      wrapPeers: (peers, { region }) =>
        altered(peers, (frames, address) =>
          region === "region-2" && isOfRegion(address, 2) ? withoutForeignOps(frames, isOn) : frames,
        ),
    });
    for (const name of cluster.names) await cluster.at(name).start();
    await cluster.world.runFor(4_000);
    isOn.value = true;

    await pushAt(cluster, 0, imageNamed("api"));
    await cluster.world.runFor(1_000);

    expect(cluster.isLevel()).toBe(true);
    expect(cluster.living.flatMap((node) => [0, 1, 2].map((region) => pullsFrom(node, `region-${region}`)))).toContain(
      1,
    );
    await end(cluster);
  });

  function isOfRegion(address: string, region: number): boolean {
    return (Number(address.slice(1, address.indexOf("."))) - 1) % CROWD.regions === region;
  }

  async function* withoutForeignOps(
    frames: AsyncIterable<PublisherFrame>,
    isOn: { readonly value: boolean },
  ): AsyncGenerator<PublisherFrame, void> {
    for await (const frame of frames) if (!isOn.value || frame.kind !== "ops") yield frame;
  }
});

describe("when regions are partitioned", () => {
  test.each([6_000, 20_000])("a node catches up over a link of %i bytes a second", async (bytesPerSecond) => {
    const cluster = await startNumbered({ nodes: 2 });
    const away = cluster.name(1);
    await cluster.at(away).shutDown();
    for (let number = 1; number <= 300; number += 1) await pushAt(cluster, 0, imageNamed(`image ${number}`));
    cluster.network.set(cluster.name(0), away, { latencyMs: 50, bytesPerSecond });

    await cluster.at(away).start();
    await cluster.runUntil(() => cluster.isLevel(), 60_000);

    expect(cluster.isLevel()).toBe(true);
    await end(cluster);
  });

  test("a flapping link leaves nothing behind", async () => {
    const cluster = await startNumbered();
    const [left, right] = [cluster.name(0), cluster.name(1)];
    for (let round = 0; round < 40; round += 1) {
      cluster.network.cut(left, right);
      await pushAt(cluster, round % 3, imageNamed(`image ${round}`));
      await cluster.world.runFor(100 + 90 * round);
      cluster.network.heal(left, right);
      await cluster.world.runFor(100 + 50 * (round % 7));
    }
    await cluster.world.runFor(2_000);

    expect(cluster.isLevel()).toBe(true);
    await end(cluster);
  });
});

describe("a manifest that is too large for its op", () => {
  const LARGE = imageNamed("large", { annotations: { filling: "x".repeat(100_000) } });

  test("comes from the one node that can send it, however many nearer ones lack it", async () => {
    const cluster = await startNumbered({ nodes: 11 });
    const [author, holder] = [cluster.name(0), cluster.name(1)];
    for (const other of cluster.names.slice(2)) {
      cluster.network.cutOneWay(author, other, ["blobs"]);
      cluster.network.set(holder, other, { latencyMs: 200 });
    }
    await cluster.world.runFor(60_000);

    await pushAt(cluster, 0, LARGE);
    await cluster.world.runFor(60_000);

    expect(await cluster.world.run(cluster.node(10).metadata.reader.content(LARGE.digest))).toBeDefined();
    await cluster.stopAll();
  });

  test("arrives over a link that takes a minute for it", async () => {
    const cluster = await startNumbered({ nodes: 2 });
    const huge = imageNamed("huge", { annotations: { filling: "x".repeat(600_000) } });
    cluster.network.set(cluster.name(0), cluster.name(1), { bytesPerSecond: 10_000 });

    await pushAt(cluster, 0, huge);
    await cluster.world.runFor(70_000);

    expect(await shown(cluster)).toEqual([huge.digest, huge.digest]);
    await end(cluster);
  });
});
