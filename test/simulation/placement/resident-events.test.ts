import { expect, test } from "vitest";
import { manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, LAZY, SETTLE_MS } from "./placing.ts";

/** Returns the region of every `image.resident` in the streams of all nodes. */
async function announced(cluster: SimCluster): Promise<readonly string[]> {
  await cluster.world.runFor(2 * SETTLE_MS);
  const isWanted = ({ type }: { readonly type: string }): boolean => type === "image.resident";
  const request = { cursor: undefined, agoMs: 3_600_000, isFollowing: false, isWanted };
  const regions: string[] = [];
  for (const member of cluster.members) {
    const messages = await member.run(async ({ events }) => await Array.fromAsync(events.stream(request, SIGNAL)));
    regions.push(...messages.filter(({ event }) => event !== undefined).map(() => member.region));
  }
  return regions;
}

test("each region announces an image once, when it has the last blob, and not again after a restart", async () => {
  const cluster = await SimCluster.start(["us-1", "eu-1", "eu-2", "eu-3", "ap-1"]);
  await cluster.apply({ replication: [{ ...LAZY, regions: { eu: "eager" }, copies: 2 }] });
  const [config, layer] = [blob("config"), blob("layer")];

  await cluster.at("us-1").push("app", config, layer);
  await cluster.at("ap-1").pull("app", config);
  expect(await announced(cluster)).toEqual(["us", "eu"]);

  await cluster.at("ap-1").pull("app", layer);
  expect(await announced(cluster)).toEqual(["us", "eu", "ap"]);

  for (const member of cluster.members) await member.stop();
  for (const member of cluster.members) await member.start();
  expect(await announced(cluster)).toEqual(["us", "eu", "ap"]);
});

test("every node says that a member's events are late, until it has recorded them", async () => {
  const cluster = await SimCluster.start(["us-1", "eu-1"]);
  const [us, eu] = [cluster.at("us-1"), cluster.at("eu-1")];
  const seen = async () => ({
    reported: (await eu.run(async ({ clusterView }) => await clusterView.reports(SIGNAL))).map(
      ({ report }) => report?.lateEvents,
    ),
    seconds: us.telemetry.read("meridian_event_delay_seconds", { worker: "resident-events" }),
  });
  await cluster.apply({ replication: [LAZY] });
  await us.push("app", blob("config"));
  await cluster.world.runFor(60_000);
  await us.upload("app", blob("layer"));
  await us.putManifest("app", manifestOf([blob("layer")]));
  us.kv.needSpace(() => false);

  await cluster.world.runFor(9_000);
  expect((await seen()).reported).toEqual([undefined, undefined]);

  await cluster.world.runFor(31_000);
  expect(await seen()).toEqual({
    reported: [undefined, [{ worker: "resident-events", delayMs: expect.closeTo(40_000, -3) }]],
    seconds: expect.closeTo(38, -1),
  });

  us.kv.needSpace(() => true);
  await cluster.world.runFor(60_000);
  expect(await seen()).toEqual({ reported: [undefined, undefined], seconds: 0 });
  expect(await announced(cluster)).toEqual(["us", "us"]);
});
