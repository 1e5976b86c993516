/** How many connections a node opens for a large layer, as the lab's proxies count them. */
import { randomBytes } from "node:crypto";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { startLab } from "../../../cluster-sim/lab/lab.ts";
import { RegionClient, sha256 } from "../../support/clients/region-client.ts";
import { applyPolicy, LAZY_POLICY } from "../../support/fixtures/lazy-policy.ts";

const MAX_CONNECTIONS = 5;
/** Those for control and for metadata. */
const OTHER_CONNECTIONS = 2;
const MIB = 1024 * 1024;
const SAMPLE_MS = 10;

/**
 * Counts the connections to the proxies, which run in this process, on which nothing has been sent. A node opens such a
 * TCP probe to check a peer that is slow to respond.
 */
function watchProbes(): () => number {
  const open = new Set<Socket>();
  const onAccepted = (message: unknown): void => {
    const socket = message instanceof Object && "socket" in message ? message.socket : undefined;
    if (socket instanceof Socket) open.add(socket.once("close", () => open.delete(socket)));
  };
  subscribe("net.server.socket", onAccepted);
  onTestFinished(() => void unsubscribe("net.server.socket", onAccepted));
  return () => [...open].filter(({ bytesRead }) => bytesRead === 0).length;
}

/** Pulls at `asked` what only eu-1 has, 300 ms away. Counts the connections for blobs. */
async function pullFromPeer(
  regions: readonly string[],
  asked: string,
  bytes: number,
): Promise<{ readonly peak: number; readonly count: () => number }> {
  const probes = watchProbes();
  const lab = await startLab({
    regions,
    latencies: { "eu-ap": 300, "eu-eu": 300 },
    configuration: { peers: { maxConnections: MAX_CONNECTIONS } },
  });
  onTestFinished(async () => await lab.stop());
  const count = (): number =>
    (lab.links().find(({ source }) => source === asked)?.connections ?? 0) - OTHER_CONNECTIONS;
  const [holder, near] = [new RegionClient(lab.node("eu-1")), new RegionClient(lab.node(asked))];
  const layer = randomBytes(bytes);
  await applyPolicy(holder.registry, LAZY_POLICY);
  await holder.pushImage("app", ["v1"], [layer]);

  let peak = 0;
  const pulling = near.pullBlob("app", sha256(layer));
  while ((await Promise.race([pulling, sleep(SAMPLE_MS)])) === undefined) peak = Math.max(peak, count() - probes());
  expect((await pulling).isIntact).toBe(true);
  return { peak, count };
}

test("a large layer from a far peer takes several connections, at most peers.maxConnections, which close when idle", async () => {
  const { peak, count } = await pullFromPeer(["eu", "ap"], "ap-1", 96 * MIB);

  expect(peak).toBeGreaterThan(2);
  expect(peak).toBeLessThanOrEqual(MAX_CONNECTIONS);
  await expect.poll(count).toBe(1);
});

test("a large layer from a peer of the same region takes one connection, even over a long link", async () => {
  const { peak } = await pullFromPeer(["eu:2"], "eu-2", 24 * MIB);

  expect(peak).toBe(1);
});
