/** Clients that download a layer in parts, at nodes that lack it. */
import { describe, expect, test } from "vitest";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { UPLOAD_FREE_BYTES_MIN } from "../../../shared/limits.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { bytesOf } from "../../support/simulated/pulling-node.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";

const MIB = 1024 * 1024;
const REPO = parseRepositoryName("app");
const LAYER = bytesOf(24 * MIB);
const DIGEST = digestOf(LAYER);

/** Without `isClosed` the client asks for `bytes=N-` and hangs up after its part, as containerd does. */
type Client = { readonly parts: number; readonly atOnce: number; readonly isClosed: boolean };

async function pushed(names = ["us-1"], bytesPerSecond = 8 * MIB): Promise<SimCluster> {
  const cluster = await SimCluster.start(["eu-1", ...names], { wan: { bytesPerSecond } });
  await cluster.apply({ replication: [{ match: "**", minRegions: 1 }] });
  await cluster.at("eu-1").push(REPO, LAYER);
  return cluster;
}

async function readPart({ node }: Member, part: number, { parts, isClosed }: Client): Promise<void> {
  const [start, end] = [(part * LAYER.length) / parts, ((part + 1) * LAYER.length) / parts];
  let at = start;
  const blob = await node.operations.pullBlob.run(REPO, DIGEST, SIGNAL, { isPartial: isClosed || start > 0 });
  await using _ = { [Symbol.asyncDispose]: blob.close };
  for await (const chunk of blob.read({ start, end: isClosed ? end : blob.size }, SIGNAL)) {
    expect(LAYER.subarray(at, at + chunk.length).equals(chunk)).toBe(true);
    at += chunk.length;
    if (!isClosed && at >= end) break;
  }
  expect(at).toBeGreaterThanOrEqual(end);
}

/** Asks the nodes of us in turn. */
async function download(cluster: SimCluster, client: Client): Promise<void> {
  const parts = Array.from({ length: client.parts }, (_, part) => part);
  await forEachConcurrently(parts, client.atOnce, async (part) => {
    await readPart(cluster.at(`us-${1 + (part % (cluster.members.length - 1))}`), part, client);
  });
}

async function crossings(cluster: SimCluster): Promise<number> {
  await cluster.world.runFor(10_000);
  return cluster.wanBytes("eu", "us") / LAYER.length;
}

describe.each([
  ["open-ended", false],
  ["closed", true],
])("a layer that is read in %s ranges", (_, isClosed) => {
  test.each([
    { clients: 1, parts: 8, atOnce: 8 },
    { clients: 3, parts: 16, atOnce: 16 },
    { clients: 1, parts: 16, atOnce: 3 },
    { clients: 1, parts: 8, atOnce: 1 },
  ])("crosses the link once: $clients × $parts parts, $atOnce at a time", async ({ clients, parts, atOnce }) => {
    const cluster = await pushed();

    const downloads = Array.from({ length: clients }, async () => await download(cluster, { parts, atOnce, isClosed }));
    await cluster.world.run(Promise.all(downloads));

    const counted = (source: string) => cluster.at("us-1").telemetry.read("meridian_blob_source_total", { source });
    expect([await crossings(cluster), cluster.holders(LAYER)]).toEqual([1, ["eu-1", "us-1"]]);
    expect(counted("local") + counted("peer:eu")).toBe(clients * parts);
  });

  test.each([8, 16])("enters a region once when a load balancer spreads %i parts", async (parts) => {
    const cluster = await pushed(["us-1", "us-2", "us-3"]);

    await cluster.world.run(download(cluster, { parts, atOnce: 8, isClosed }));

    expect(await crossings(cluster)).toBe(1);
  });
});

describe("only the requested bytes cross the link", () => {
  test.each([
    [
      "a download that is resumed near its end, twice",
      [22, 22.5].map((at) => ({ start: at * MIB, end: LAYER.length })),
    ],
    ["one range of a few MiB", [{ start: MIB, end: 3 * MIB }]],
    ["the first reads of a lazy runtime", [0, 1, 20].map((at) => ({ start: at * MIB, end: (at + 1) * MIB }))],
  ])("for %s", async (_, spans) => {
    const cluster = await pushed();

    for (const span of spans) await cluster.at("us-1").pull(REPO, LAYER, span);

    expect(await crossings(cluster)).toBe(spans.reduce((sum, { start, end }) => sum + end - start, 0) / LAYER.length);
  });

  test("at a node without room", async () => {
    const cluster = await pushed();
    cluster.at("us-1").storageFaults.takenBytes = 2 ** 40 - UPLOAD_FREE_BYTES_MIN;
    await cluster.world.runFor(1_000);

    await cluster.world.run(download(cluster, { parts: 8, atOnce: 8, isClosed: true }));

    expect([await crossings(cluster), cluster.holders(LAYER)]).toEqual([1, ["eu-1"]]);
  });
});

test("a small range does not wait for the transfer that others share", async () => {
  const cluster = await pushed(["us-1"], MIB);
  const downloading = download(cluster, { parts: 8, atOnce: 8, isClosed: true });
  await cluster.world.runFor(1_000);

  for (const end of [100, LAYER.length]) await cluster.at("us-1").pull(REPO, LAYER, { start: end - 100, end });

  expect(cluster.holders(LAYER)).toEqual(["eu-1"]);
  await cluster.world.run(downloading);
});
