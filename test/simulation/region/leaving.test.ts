import { expect, test } from "vitest";
import { EMPTY_INDEX } from "../../../cluster-sim/model/images.ts";
import { SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { Region } from "./region.ts";

const NOTICE_MS = 5_000;

async function leave(region: Region, name: string): Promise<void> {
  const member = region.cluster.at(name);
  await member.node.operations.changeMember.run(member.name, "leave", SIGNAL);
}

test("a leaving node takes pushes until its load balancer has had time to notice", async () => {
  const region = await Region.start(["eu-1", "eu-2"]);
  const { world } = region.cluster;
  const leaver = region.cluster.at("eu-2");
  const push = async () => await leaver.putManifest("ci/app", Buffer.from(EMPTY_INDEX.bytes));
  for (let checks = 0; checks < 3; checks += 1) {
    leaver.node.operations.regionChecks.record(true);
    await world.runFor(1_000);
  }

  const leaving = leave(region, "eu-2");
  await world.runFor(NOTICE_MS - 100);

  expect(leaver.node.health().checks).toContainEqual(expect.objectContaining({ name: "leaving", isPassing: false }));
  expect(await push()).toBe(EMPTY_INDEX.digest);
  await world.run(leaving);
  await expect(push()).rejects.toMatchObject({ status: 503 });
  expect(await region.run(region.clientOf("eu-1").resolve(EMPTY_INDEX.digest))).toBe(EMPTY_INDEX.digest);
});

test("a node that no load balancer checks does not wait for one", async () => {
  const region = await Region.start(["eu-1", "eu-2"]);

  expect(await region.msOf(leave(region, "eu-2"))).toBeLessThan(NOTICE_MS / 2);
});
