/** The order in which a hub computes deltas. */
import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import { PULLER } from "../../../cluster-sim/ports/hub-port.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { type Content, content } from "../../support/fixtures/oci-fixtures.ts";
import type { Member } from "../../support/simulated/sim-cluster.ts";
import { layerOf, NEW, OLD, repo, startHub, TAR } from "./delta-scene.ts";

const HOUR_MS = 3_600_000;

async function ask(hub: Member, { bytes }: Content, name = "edge"): Promise<string> {
  const pair = { layer: digestOf(bytes), base: digestOf(OLD.bytes) };
  return (await hub.run(async ({ serveDeltas }) => await serveDeltas.status(repo, pair, { ...PULLER, name }))).state;
}

test("one account cannot fill the queue, and accounts take turns", async () => {
  const { world, hub, codec, release } = await startHub();
  const many = Array.from({ length: 70 }, (_, at) => layerOf("other", at, 0));
  await release("v1", [OLD, NEW, ...many]);
  codec.delayMs = 1_000;

  for (const layer of many) await ask(hub, layer, "greedy");
  await ask(hub, NEW, "modest");
  await world.runFor(2_500);

  expect(await ask(hub, NEW, "modest")).toBe("ready");
  await world.runFor(20_000);
  expect(codec.jobs).toBe(8 + 1);
});

test.for(["eu-1", "us-1"])("at %s, a small job passes a full queue of large ones from its account", async (name) => {
  const { cluster, world, codec, release } = await startHub(["eu-1", "us-1"]);
  await cluster.apply({ replication: [{ match: "**", regions: { eu: "eager", us: "lazy" }, minRegions: 1 }] });
  const large = Array.from({ length: 8 }, (_, at) =>
    content(gzipSync(Buffer.alloc(16 * 2 ** 20, at), { level: 0 }), `${TAR}+gzip`),
  );
  await release("v1", [OLD, NEW, ...large]);
  const hub = cluster.at(name);
  codec.delayMs = HOUR_MS;
  for (const layer of large) await ask(hub, layer);
  await world.runFor(10_000);
  expect(codec.jobs).toBe(1);
  codec.delayMs = 0;

  await ask(hub, NEW);
  await world.runFor(2_000);

  expect(await ask(hub, NEW)).toBe("ready");
});

test.for([
  { awaited: "goes on while an edge asks for it", asks: true, aborted: 0 },
  { awaited: "is dropped when nobody asks for it, and so is the next", asks: false, aborted: 1 },
])("a job $awaited", async ({ asks, aborted }) => {
  const { world, hub, codec, release } = await startHub();
  // The larger the layer, the later its job times out.
  const [first, second] = [layerOf("app", 2, 32, 4_000), layerOf("app", 3)];
  await release("v1", [OLD, first, second]);
  codec.delayMs = HOUR_MS;
  await ask(hub, first);
  await ask(hub, second);

  await world.runFor(45_000);
  if (asks) await ask(hub, first);
  await world.runFor(16_000);

  expect(codec).toMatchObject({ jobs: 1, aborted });
});
