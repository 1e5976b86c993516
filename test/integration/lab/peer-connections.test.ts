/** How many connections a node opens for a large layer, as the lab's proxies count them. */
import { randomBytes } from "node:crypto";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { startLab } from "../../../cluster-sim/lab/lab.ts";
import { POOL_WARM_MS } from "../../../shared/limits.ts";
import { RegionClient, sha256 } from "../../support/clients/region-client.ts";
import { eventually } from "../../support/eventually.ts";
import { applyPolicy, LAZY_POLICY } from "../../support/fixtures/lazy-policy.ts";

const MAX_CONNECTIONS = 5;
const MIB = 1024 * 1024;
/** Far more than the connections for control and for metadata carry here. */
const CARRIED_BYTES_MIN = MIB / 4;
const SAMPLE_MS = 10;
/** As for the end-to-end tests: these start a lab too, and move a large layer through three processes. */
const WITH_LAB = { timeout: 300_000 };

/**
 * Counts the open connections to the proxies, which run in this process, that have carried a part of a layer. A total
 * would not do: when a peer is slow to respond, a node also opens TCP probes, and a second link beside the first.
 */
function watchCarriers(open: Set<Socket>): () => number {
  const onAccepted = (message: unknown): void => {
    const socket = message instanceof Object && "socket" in message ? message.socket : undefined;
    if (socket instanceof Socket) open.add(socket.once("close", () => open.delete(socket)));
  };
  subscribe("net.server.socket", onAccepted);
  onTestFinished(() => void unsubscribe("net.server.socket", onAccepted));
  // A proxy closes its end only a round trip after the node has.
  return () => [...open].filter((socket) => !socket.readableEnded && socket.bytesWritten >= CARRIED_BYTES_MIN).length;
}

/** Pulls at `asked` what only eu-1 has, 300 ms away. Counts the connections for blobs. */
async function pullFromPeer(regions: readonly string[], asked: string, bytes: number) {
  const open = new Set<Socket>();
  const carriers = watchCarriers(open);
  const lab = await startLab({
    regions,
    latencies: { "eu-ap": 300, "eu-eu": 300 },
    configuration: { peers: { maxConnections: MAX_CONNECTIONS } },
  });
  onTestFinished(async () => await lab.stop());
  const [holder, near] = [new RegionClient(lab.node("eu-1")), new RegionClient(lab.node(asked))];
  const layer = randomBytes(bytes);
  await applyPolicy(holder.registry, LAZY_POLICY);
  await holder.pushImage("app", ["v1"], [layer]);
  await eventually(async () => (await near.digestOf("app", "v1")) !== undefined);

  let peak = 0;
  const pulling = near.pullBlob("app", sha256(layer));
  while ((await Promise.race([pulling, sleep(SAMPLE_MS)])) === undefined) peak = Math.max(peak, carriers());
  expect((await pulling).isIntact).toBe(true);
  return { peak, carriers, open };
}

test(
  "a large layer from a far peer takes several connections, at most peers.maxConnections, which are replaced once when idle",
  WITH_LAB,
  async () => {
    const { peak, carriers, open } = await pullFromPeer(["eu", "ap"], "ap-1", 96 * MIB);
    const earlier = new Set(open);
    const replacements = (): number => open.difference(earlier).size;

    expect(peak).toBeGreaterThan(2);
    expect(peak).toBeLessThanOrEqual(MAX_CONNECTIONS);
    // The first connection stays open, unless the node replaces the whole link because the peer is slow to respond.
    await expect.poll(carriers).toBeLessThanOrEqual(1);
    await expect.poll(replacements).toBeGreaterThanOrEqual(peak - 1);
    await expect.poll(() => open.size, { timeout: 2 * POOL_WARM_MS }).toBeLessThanOrEqual(earlier.size - (peak - 1));
  },
);

test("a large layer from a peer of the same region takes one connection, even over a long link", WITH_LAB, async () => {
  const { peak } = await pullFromPeer(["eu:2"], "eu-2", 24 * MIB);

  expect(peak).toBe(1);
});
