import { expect, test } from "vitest";

import { SimClock } from "../../../cluster-sim/ports/sim-clock.ts";
import { Events } from "../../../nodes/cluster/events/events.ts";
import { EVENT_RETENTION_MS } from "../../../nodes/storage/events/event-rows.ts";
import { AgeClock } from "../../../nodes/storage/expiry/age-clock.ts";
import type { EventJson } from "../../../shared/api/events.ts";
import { imageNamed, push, REPO } from "../../support/fixtures/metadata-fixture.ts";
import { startNumbered } from "../../support/simulated/numbered-cluster.ts";
import type { SimCluster } from "../../support/simulated/sim-cluster.ts";

const [ONE, TWO] = [imageNamed("one"), imageNamed("two")];

function eventsOf(cluster: SimCluster, index: number) {
  const { world } = cluster;
  const { events, metadata } = cluster.node(index);
  const read = async (cursor?: string) => {
    const isWanted = ({ type }: { type: string }) => type === "image.pushed" || type === "tag.conflict";
    const request = { cursor, agoMs: 2 * EVENT_RETENTION_MS, isFollowing: false, isWanted };
    const messages = await world.run(Array.fromAsync(events.stream(request, new AbortController().signal)));
    return messages.filter(({ event }) => event !== undefined);
  };
  return { metadata, read };
}

test("after a cut, each event is sent by one node, and is in the streams of both", async () => {
  const sent = new Map<string, EventJson[]>();
  const cluster = await startNumbered({
    nodes: 2,
    webhookOf:
      (node) =>
      async ({ body }) => {
        const event: EventJson = JSON.parse(body);
        if (event.type !== "image.resident") sent.getOrInsert(node, []).push(event);
        return { status: 200 };
      },
  });
  const { world, network } = cluster;
  const [first, second] = [eventsOf(cluster, 0), eventsOf(cluster, 1)];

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
  expect(sent.get("n1")?.map(({ type }) => type)).toEqual([...common, "image.deleted"]);
  expect(
    sent
      .get("n2")
      ?.map(({ type }) => type)
      .toSorted(),
  ).toEqual([...common, "tag.conflict"].toSorted());
  const conflict = sent.get("n2")?.find(({ type }) => type === "tag.conflict");
  expect(conflict?.data).toMatchObject({ tag: "latest", digest: TWO.digest, losers: [ONE.digest] });
  const [here, there] = [await first.read(), await second.read()];
  expect(new Set(here.map(({ event }) => event?.id))).toEqual(new Set(there.map(({ event }) => event?.id)));
  expect(here).toHaveLength(3);
});

test("a cursor resumes exactly at its own node, and with an overlap at another", async () => {
  const cluster = await startNumbered({ nodes: 2 });
  const [first, second] = [eventsOf(cluster, 0), eventsOf(cluster, 1)];
  for (const image of [imageNamed("old"), ONE, TWO]) {
    await cluster.world.run(push(first.metadata, image));
    await cluster.world.runFor(70_000);
  }

  const cursor = (await first.read())[1]?.cursor;

  expect((await first.read(cursor)).map(({ event }) => event?.data.digest)).toEqual([TWO.digest]);
  expect((await second.read(cursor)).map(({ event }) => event?.data.digest)).toEqual([ONE.digest, TWO.digest]);
});

test("events expire after the retention period, and no sooner", async () => {
  const cluster = await startNumbered({ nodes: 1 });
  await cluster.world.run(push(cluster.node(0).metadata, ONE));
  // The node's own clock of ages would not follow a jump, so a second expiry runs on one that starts later.
  const later = { ...cluster.node(0), clock: new SimClock(cluster.world, EVENT_RETENTION_MS - 15 * 60_000) };
  const { store } = new Events({ ...later, ageClock: new AgeClock(later) });
  const { read } = eventsOf(cluster, 0);

  await cluster.world.runFor(11 * 60_000);
  expect(await read()).toHaveLength(1);
  await cluster.world.runFor(10 * 60_000);
  expect([await read(), await cluster.world.run(store.after(0))]).toEqual([[], []]);
});

test("events do not age by a jump of the clock", async () => {
  const cluster = await startNumbered({ nodes: 1 });
  await cluster.world.run(push(cluster.node(0).metadata, ONE));
  const { read } = eventsOf(cluster, 0);

  cluster.at(0).clock.shift(1.5 * EVENT_RETENTION_MS);
  await cluster.world.runFor(11 * 60_000);

  expect(await read()).toHaveLength(1);
});

test("a cursor from a clock that was ahead loses no event at another node", async () => {
  const cluster = await startNumbered({ nodes: 2 });
  const [first, second] = [eventsOf(cluster, 0), eventsOf(cluster, 1)];
  cluster.at(0).clock.shift(2 * 3_600_000);
  await cluster.world.run(push(first.metadata, ONE));
  const cursor = (await first.read())[0]?.cursor;
  cluster.at(0).clock.shift(-2 * 3_600_000);

  await cluster.world.run(push(second.metadata, TWO));

  expect((await second.read(cursor)).map(({ event }) => event?.data.digest)).toContain(TWO.digest);
});

test("future-dated events do not keep later ones from expiring", async () => {
  const cluster = await startNumbered({ nodes: 1 });
  const { metadata, read } = eventsOf(cluster, 0);
  const { clock } = cluster.at(0);
  clock.shift(50 * EVENT_RETENTION_MS);
  for (let count = 0; count < 10; count += 1) await cluster.world.run(push(metadata, imageNamed(`${count}`)));
  clock.shift(-50 * EVENT_RETENTION_MS);
  await cluster.world.runFor(2_000);
  await cluster.world.run(push(metadata, ONE));

  clock.elapse(EVENT_RETENTION_MS);
  await cluster.world.runFor(11 * 60_000);

  expect(await read()).toHaveLength(10);
});
