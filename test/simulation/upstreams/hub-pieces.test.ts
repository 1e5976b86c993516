import { expect, test } from "vitest";
import type { UpstreamFault } from "../../../cluster-sim/ports/sim-upstreams.ts";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { noise } from "../../support/fixtures/oci-fixtures.ts";
import { manifestOf, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { APP, CONFIG, HUB, pullManifest } from "./cached-image.ts";

const MIB = 1024 * 1024;
const LAYER = noise(24 * MIB, "large");
const SMALLER = [noise(4 * MIB, "one"), noise(4 * MIB, "two"), noise(4 * MIB, "three")] as const;
const NOT_STORED = new UpstreamError("missing", "the node does not store it");

async function startEdge(keys: object = {}, hubSettings: object = {}) {
  const config = { join: [], follow: { url: HUB.url, tags: "none" }, ...keys };
  const cluster = await SimCluster.start(["shop-1"], { config });
  const [edge, hub] = [cluster.at("shop-1"), cluster.upstreams.at(HUB.url)];
  Object.assign(hub, { isMeridian: true, bytesPerMs: 4_000, roundTripMs: 40 }, hubSettings);
  const publish = async (...layers: readonly Buffer[]): Promise<void> => {
    const blobs = [CONFIG, ...layers];
    const tag = `v${hub.requests.length}`;
    hub.publish(`app:${tag}`, manifestOf(blobs), blobs);
    await pullManifest(edge, tag, "app");
  };
  const pull = async (layer = LAYER): Promise<number> => {
    await publish(layer);
    return await edge.pull("app", layer);
  };
  const requests = (layer = LAYER) => {
    const digest = digestOf(layer);
    const ofLayer = hub.requests.filter(({ name }) => name === digest);
    const ranges = ofLayer.filter(({ call }) => call === "readRange").length;
    return { ranges, whole: ofLayer.length - ranges };
  };
  const failRanges = (fault: UpstreamFault, from = 0): void => {
    hub.fault = ({ call }, offset) => (call === "readRange" && offset >= from ? fault : undefined);
  };
  return { cluster, world: cluster.world, edge, hub, publish, pull, requests, failRanges };
}

test("an edge reads a large layer from a far hub over at most maxConnections, and each byte once", async () => {
  const { hub, pull, requests } = await startEdge({ peers: { maxConnections: 6 } });

  expect(await pull()).toBeLessThan(LAYER.length / hub.bytesPerMs / 3);
  expect([hub.connections, requests().whole]).toEqual([6, 0]);
  expect(hub.sentBytes(LAYER) / LAYER.length).toBeLessThan(1.05);
});

test.for([
  ["a near hub", {}, { roundTripMs: 1 }],
  ["a hub that is no Meridian", {}, { isMeridian: false }],
  ["maxConnections: 1", { peers: { maxConnections: 1 } }, {}],
  ["a low upstreamBandwidth", { upstreamBandwidth: "500KB/s" }, {}],
] as const)("with %s a layer takes one request", async ([, keys, hubSettings]) => {
  const { pull, requests } = await startEdge(keys, hubSettings);

  await pull(SMALLER[0]);

  expect(requests(SMALLER[0])).toEqual({ ranges: 0, whole: 1 });
});

test("an upstream of the policy is asked for no range, even if it is a Meridian and the hub is far", async () => {
  const { cluster, edge, publish } = await startEdge();
  const other = cluster.upstreams.at("http://127.0.0.1:2");
  const blobs = [CONFIG, SMALLER[0]];
  other.isMeridian = true;
  other.publish("app:v2", manifestOf(blobs), blobs);
  await cluster.apply({ upstreams: [{ ...HUB, url: "http://127.0.0.1:2" }] });
  await publish();

  await pullManifest(edge, "v2");
  await edge.pull(APP, SMALLER[0]);

  expect(other.requests.filter(({ call }) => call === "readRange")).toEqual([]);
});

test.for([
  ["does not store the layer", NOT_STORED],
  ["holds ranges back", "silent"],
] as const)("a hub that %s sends it in one request", async ([, fault]) => {
  const { hub, pull, requests, failRanges } = await startEdge();
  failRanges(fault);

  await pull();

  expect([requests(), hub.sentBytes(LAYER)]).toEqual([{ ranges: 1, whole: 1 }, LAYER.length]);
});

test("a proxy that ignores ranges is not asked again for the next layer", async () => {
  const { pull, requests, failRanges } = await startEdge();
  failRanges(new UpstreamError("invalid", "not the range"));

  for (const layer of SMALLER) await pull(layer);

  expect(SMALLER.map((layer) => requests(layer).ranges)).toEqual([1, 0, 0]);
});

test.for([
  ["reach a node without the layer", NOT_STORED],
  ["get 429", new UpstreamError("limited", "429", 60_000)],
  ["get no answer", "silent"],
] as const)("when later pieces %s, the rest comes in one request", async ([, fault]) => {
  const { hub, pull, requests, failRanges } = await startEdge();
  failRanges(fault, 8 * MIB);

  await pull();

  expect(requests().whole).toBe(1);
  expect(hub.sentBytes(LAYER) / LAYER.length).toBeLessThan(1.2);
});

test("on a thin link no layer starves behind the pieces of the others", async () => {
  const { world, edge, publish } = await startEdge({}, { bytesPerMs: 10 });
  await publish(...SMALLER);

  await world.run(Promise.all(SMALLER.map(async (layer) => await edge.pulling("app", layer))));

  expect(edge.telemetry.read("meridian_blob_fetches_total", { result: "unavailable" })).toBe(0);
});

test("after an outage the layer goes on in pieces where it was", async () => {
  const { cluster, world, hub, publish, requests } = await startEdge();
  const cut = new UpstreamError("unreachable", "no route to host");
  hub.fault = (_, offset) => (offset >= 16 * MIB ? cut : undefined);
  await publish(LAYER);
  await world.runFor(60_000);
  const { whole } = requests();

  hub.mend();
  await world.runFor(600_000);

  expect([cluster.holders(LAYER), requests().whole]).toEqual([["shop-1"], whole]);
  expect(hub.sentBytes(LAYER) / LAYER.length).toBeLessThan(1.2);
});

test("after all connections were reset at once, the layer goes on in pieces", async () => {
  const { hub, pull, requests } = await startEdge({ peers: { maxConnections: 2 } });
  let broken: ReadonlySet<object> | undefined;
  hub.fault = (request, offset) => {
    if (offset >= 16 * MIB) broken ??= new Set(hub.requests);
    return broken?.has(request) === true ? new UpstreamError("unreachable", "connection reset") : undefined;
  };

  await pull();

  expect(requests().whole).toBe(0);
});

test("after a wrong digest the layer is read in one request, so that the hub checks its copy", async () => {
  const { cluster, world, publish, requests, failRanges } = await startEdge();
  failRanges("wrong-bytes", 8 * MIB);

  await publish(LAYER);
  await world.runFor(20_000);

  expect([cluster.holders(LAYER), requests().whole]).toEqual([["shop-1"], 1]);
});

test("an edge with a full disk asks for a layer in one request after a wrong digest, and then in ranges again", async () => {
  const { edge, publish, requests, failRanges, hub } = await startEdge();
  const [layer] = SMALLER;
  await publish(layer);
  edge.storageFaults.takenBytes = 2 ** 40;
  failRanges("wrong-bytes", MIB);
  await expect(edge.pull("app", layer)).rejects.toThrow("wrong bytes");
  const { ranges } = requests(layer);

  await edge.pull("app", layer);

  expect(requests(layer).ranges).toBe(ranges);
  hub.mend();
  await edge.pull("app", layer);
  expect(requests(layer).ranges).toBeGreaterThan(ranges);
});

test("pieces reach upstreamBandwidth where one connection would not, and the hub sends no faster", async () => {
  const { world, hub, publish } = await startEdge({ upstreamBandwidth: "2MiB/s" }, { bytesPerMs: 1_200 });
  await publish(LAYER);

  await world.runFor(10_000);

  expect(hub.sentBytes(LAYER) / MIB).toBeGreaterThan(15);
  expect(hub.sentBytes(LAYER) / MIB).toBeLessThan(20.5);
});
