/** What a node does for the images that exist when it joins. */
import { expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { DAY_MS } from "../../../shared/units.ts";
import { sync } from "../../support/fixtures/metadata-fixture.ts";
import { Member, manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, censusAt, EAGER, push, tag } from "./placing.ts";

const BASE = blob("base");
const REPOSITORIES = 10;
const IMAGES = 40;
const SLOW_LINK = { latencyMs: 50, bytesPerSecond: 10_000 };
const JOIN = { config: { join: ["eu-1.test:7000"] } };

/** Returns a cluster of one node with an image for each layer, and a second node that has not started. */
async function beforeJoin(layers: readonly Buffer[]) {
  const cluster = await SimCluster.start(["eu-1"], { config: { join: [] } });
  const [eu, us] = [cluster.at("eu-1"), new Member(cluster, "us-1")];
  await cluster.apply({ replication: [EAGER] });
  for (const [index, layer] of layers.entries()) {
    const repo = `app${index % REPOSITORIES}`;
    if (index < REPOSITORIES) await eu.upload(repo, BASE);
    await eu.upload(repo, layer);
    await tag(eu, `${repo}:v${index}`, manifestOf([BASE, layer]));
  }
  cluster.network.set(eu.name, us.name, SLOW_LINK);
  return { cluster, eu, us };
}

async function residentEvents(member: Member): Promise<number> {
  const isWanted = ({ type }: { readonly type: string }): boolean => type === "image.resident";
  const request = { cursor: undefined, agoMs: DAY_MS, isFollowing: false, isWanted };
  const messages = await member.run(async ({ events }) => await Array.fromAsync(events.stream(request, SIGNAL)));
  return messages.filter(({ event }) => event !== undefined).length;
}

test.for([
  { kind: "rows", bytes: 1_000 },
  { kind: "files", bytes: 20_000 },
])("images whose layers are $kind are copied, counted and announced after the catch-up", async ({ bytes }) => {
  const { cluster, eu, us } = await beforeJoin(Array.from({ length: IMAGES }, (_, at) => blob(`layer ${at}`, bytes)));
  const changesRead = (worker: string): number =>
    us.telemetry.read("meridian_feed_manifests_total", { worker, source: "changes" });

  await us.start(JOIN);
  while (us.node.operations.newNode.isWaiting) await cluster.world.runFor(10);
  expect(["placement", "census", "resident-events"].map(changesRead)).toEqual([0, 0, 0]);

  cluster.network.set(eu.name, us.name, { ...SLOW_LINK, bytesPerSecond: 1e9 });
  await cluster.world.runFor(20_000);
  expect((await censusAt(us)).tally.isHealthy).toBe(true);
  expect(await residentEvents(us)).toBe(IMAGES);
});

test("a node copies the images that it knows while a quarantine keeps it from catching up", async () => {
  const layer = blob("layer", 20_000);
  const { cluster, eu, us } = await beforeJoin([layer]);
  const dot = { origin: eu.node.self.origin, seq: eu.parts.core.metadata.ownHead() };
  await us.open(JOIN);
  await cluster.world.run(sync(eu.parts.core.metadata, us.parts.core.metadata));
  await cluster.world.run(us.parts.core.metadata.applyRemote({ kind: "dispute", dot, told: new Uint8Array(16) }));
  await us.stop();
  await push(eu, "app0:later", blob("later"));

  await us.start(JOIN);
  await cluster.world.runFor(20_000);

  expect(us.node.operations.newNode.waitingReason()).toContain("holds changes back");
  expect(us.disk.image().has(digestOf(layer))).toBe(true);
});
