import { expect, test } from "vitest";

import { SimClock } from "../../../cluster-sim/ports/sim-clock.ts";
import { Events } from "../../../nodes/cluster/events/events.ts";
import { Workers } from "../../../nodes/cluster/runtime/worker.ts";
import { EVENT_RETENTION_MS } from "../../../nodes/storage/events/event-rows.ts";
import { AgeClock } from "../../../nodes/storage/expiry/age-clock.ts";
import type { EventJson } from "../../../shared/api/events.ts";
import { imageNamed, push, REPO } from "../../support/fixtures/metadata-fixture.ts";
import { ReplicatingCluster } from "../../support/simulated/replicating-cluster.ts";

const [ONE, TWO] = [imageNamed("one"), imageNamed("two")];

/** Starts the events of a node, with a webhook that collects what the node sends. */
async function eventsOf(cluster: ReplicatingCluster, index: number, aheadMs = 0) {
  const { world } = cluster;
  const node = cluster.node(index);
  const sent: EventJson[] = [];
  const sendWebhook = async ({ body }: { body: string }) => {
    const event: EventJson = JSON.parse(body);
    if (event.type !== "image.resident") sent.push(event);
    return { status: 200 };
  };
  const deps = { ...node, clock: new SimClock(world, aheadMs), random: world.prngFor("webhooks"), sendWebhook };
  const workers = new Workers(deps);
  const events = await world.run(
    Events.open({ ...deps, ageClock: new AgeClock(deps), workers }, [{ url: "http://127.0.0.1/" }]),
  );
  workers.start();
  const read = async (cursor?: string) => {
    const isWanted = ({ type }: { type: string }) => type === "image.pushed" || type === "tag.conflict";
    const request = { cursor, agoMs: 2 * EVENT_RETENTION_MS, isFollowing: false, isWanted };
    const messages = await world.run(Array.fromAsync(events.stream.read(request, new AbortController().signal)));
    return messages.filter(({ event }) => event !== undefined);
  };
  return { metadata: node.metadata, clock: deps.clock, sent, read };
}

test("after a cut, each event is sent by one node, and is in the streams of both", async () => {
  const cluster = await ReplicatingCluster.start({ nodes: 2 });
  const { world, network } = cluster;
  const [first, second] = [await eventsOf(cluster, 0), await eventsOf(cluster, 1)];

  network.cut(cluster.name(0), cluster.name(1));
  await world.run(push(first.metadata, ONE));
  await world.runFor(30_000);
  await world.run(push(second.metadata, TWO));
  network.heal(cluster.name(0), cluster.name(1));
  await world.runFor(30_000);
  const key = { kind: "manifest", repo: REPO, digest: ONE.digest } as const;
  await world.run(first.metadata.transact("tester", async (write) => await write.set(key, { kind: "removed" })));
  await world.runFor(1_000);

  const common = ["image.pushed", "tag.moved", "region.unreachable", "region.reachable"];
  expect(first.sent.map(({ type }) => type)).toEqual([...common, "image.deleted"]);
  expect(second.sent.map(({ type }) => type).toSorted()).toEqual([...common, "tag.conflict"].toSorted());
  const conflict = second.sent.find(({ type }) => type === "tag.conflict");
  expect(conflict?.data).toMatchObject({ tag: "latest", digest: TWO.digest, losers: [ONE.digest] });
  const [here, there] = [await first.read(), await second.read()];
  expect(new Set(here.map(({ event }) => event?.id))).toEqual(new Set(there.map(({ event }) => event?.id)));
  expect(here).toHaveLength(3);
});

test("a cursor resumes exactly at its own node, and with an overlap at another", async () => {
  const cluster = await ReplicatingCluster.start({ nodes: 2 });
  const [first, second] = [await eventsOf(cluster, 0), await eventsOf(cluster, 1)];
  for (const image of [imageNamed("old"), ONE, TWO]) {
    await cluster.world.run(push(first.metadata, image));
    await cluster.world.runFor(70_000);
  }

  const cursor = (await first.read())[1]?.cursor;

  expect((await first.read(cursor)).map(({ event }) => event?.data.digest)).toEqual([TWO.digest]);
  expect((await second.read(cursor)).map(({ event }) => event?.data.digest)).toEqual([ONE.digest, TWO.digest]);
});

test("events expire after the retention period, and no sooner", async () => {
  const cluster = await ReplicatingCluster.start({ nodes: 1 });
  await cluster.world.run(push(cluster.node(0).metadata, ONE));
  const { read } = await eventsOf(cluster, 0, EVENT_RETENTION_MS - 15 * 60_000);

  await cluster.world.runFor(11 * 60_000);
  expect(await read()).toHaveLength(1);
  await cluster.world.runFor(10 * 60_000);
  expect(await read()).toEqual([]);
});

test("events do not age by a jump of the clock", async () => {
  const cluster = await ReplicatingCluster.start({ nodes: 1 });
  await cluster.world.run(push(cluster.node(0).metadata, ONE));
  const { read, clock } = await eventsOf(cluster, 0);

  clock.shift(1.5 * EVENT_RETENTION_MS);
  await cluster.world.runFor(11 * 60_000);

  expect(await read()).toHaveLength(1);
});
