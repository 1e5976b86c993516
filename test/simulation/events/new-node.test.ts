import { expect, test } from "vitest";
import { Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { named, Repository } from "../policy/repository.ts";

const HOUR_MS = 3_600_000;

async function read(member: Member, start: { agoMs?: number; cursor?: string | undefined }) {
  const isWanted = ({ type }: { type: string }) => type === "image.deleted";
  const request = { agoMs: undefined, cursor: undefined, ...start, isFollowing: false, isWanted };
  const messages = await member.run(async ({ events }) => await Array.fromAsync(events.stream(request, SIGNAL)));
  return { cursor: messages[0]?.cursor, deleted: messages.flatMap(({ event }) => event?.data.digest ?? []) };
}

async function pushAndDelete(member: Member, name: string): Promise<string> {
  const [repository, image] = [new Repository(member), named(name)];
  await repository.push(image);
  await repository.remove(image.digest);
  return image.digest;
}

test("a new node offers past deletes by their time, and those that a partition held up by their arrival", async () => {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const eu = cluster.at("eu-1");
  const old = await pushAndDelete(eu, "old");
  await cluster.at("us-1").stop();
  const us = new Member(cluster, "us-1");
  for (const { clock } of [eu, us]) clock.elapse(HOUR_MS);
  await us.start();
  await cluster.world.runFor(5_000);

  const recent = await read(us, { agoMs: 60_000 });
  expect(recent.deleted).toEqual([]);
  for (const cursor of [recent.cursor, (await read(eu, {})).cursor]) {
    expect((await read(us, { cursor })).deleted).toEqual([]);
  }
  expect((await read(us, { agoMs: 2 * HOUR_MS })).deleted).toEqual([old]);

  const heal = cluster.isolate(us);
  const heldUp = await pushAndDelete(eu, "held up");
  await cluster.world.runFor(30_000);
  heal();
  await cluster.world.runFor(15_000);

  expect((await read(us, { agoMs: 20_000 })).deleted).toEqual([heldUp]);
});
