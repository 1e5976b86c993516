/** A small layer on a link so slow that it takes five hours, as 200 GiB do at 100 Mbit/s. */
import { expect, test } from "vitest";
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import type { PeerLink } from "../../../nodes/ports/peers.ts";
import type { Ports } from "../../../nodes/ports/ports.ts";
import { Mutex } from "../../../shared/collections/mutex.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { bytesOf } from "../../support/simulated/pulling-node.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";

const HOUR_MS = 3_600_000;
const SEGMENT = { bytes: 512, ms: 1_000 };
const LAYER = bytesOf((SEGMENT.bytes * 5 * HOUR_MS) / SEGMENT.ms);
const REPO = parseRepositoryName("ai/model");
const GC = { enabled: true, grace: "10m", trash: "10m", interval: "10m" };

/** All downloads share one segment a second. The nodes' other calls and probes keep the speed of a real link. */
function withSlowDownloads({ world, network }: SimCluster): Ports["peers"] {
  const timers = new SimTimers(world);
  const wire = new Mutex();
  async function* inSegments(chunks: AsyncIterable<Uint8Array>, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    for await (const chunk of chunks) {
      for (let at = 0; at < chunk.length; at += SEGMENT.bytes) {
        await wire.run(async () => await timers.sleep(SEGMENT.ms, signal));
        yield chunk.subarray(at, at + SEGMENT.bytes);
      }
    }
  }
  const slowed = (link: PeerLink): PeerLink => ({
    ...link,
    readBlob: (digest, offset, signal, options) => {
      const chunks = link.readBlob(digest, offset, signal, options);
      return options?.isUrgent === true ? chunks : inSegments(chunks, signal);
    },
  });
  return (...caller) => {
    const peers = network.peers(...caller);
    return { ...peers, dial: (address) => slowed(peers.dial(address)) };
  };
}

async function pushed(): Promise<SimCluster> {
  const cluster = SimCluster.unstarted(["eu-1", "us-1"]);
  await cluster.startAll({ config: { gc: GC }, ports: { peers: withSlowDownloads(cluster) }, wan: { latencyMs: 150 } });
  await cluster.apply({ replication: [{ match: "**", minRegions: 1 }] });
  await cluster.at("eu-1").push(REPO, LAYER);
  return cluster;
}

async function restart(member: Member): Promise<void> {
  await member.kill();
  await member.runFor(120_000);
  await member.start();
  await member.runFor(10_000);
}

/** Pulls from where `received` ends, as a client that resumes does. Returns whether the response was complete. */
async function resumePull({ node }: Member, received: Buffer[]): Promise<boolean> {
  const start = received.reduce((sum, { length }) => sum + length, 0);
  try {
    const blob = await node.operations.pullBlob.run(REPO, digestOf(LAYER), SIGNAL, { isPartial: start > 0 });
    await using _ = { [Symbol.asyncDispose]: blob.close };
    for await (const chunk of blob.read({ start, end: blob.size }, SIGNAL)) received.push(Buffer.from(chunk));
    return true;
  } catch {
    return false;
  }
}

/** A restart loses the pieces in flight: seconds of a real link, but up to an hour of this one. */
async function expectCopiedOnce(cluster: SimCluster, restarts: number): Promise<void> {
  expect(cluster.world.nowMs / HOUR_MS).toBeGreaterThan(5);
  expect(cluster.world.nowMs / HOUR_MS).toBeLessThan(5.2 + restarts);
  expect(cluster.holders(LAYER)).toEqual(["eu-1", "us-1"]);
  expect(cluster.wanBytes("eu", "us") / LAYER.length).toBeLessThan(1.02);
  expect(await cluster.world.run(cluster.at("us-1").disk.staged())).toEqual([]);
  for (const { telemetry } of cluster.members) {
    expect(telemetry.read("meridian_gc_cycles_total", { result: "complete" })).toBeGreaterThan(20);
  }
}

test("an eager copy arrives, although the copying node and the holder are killed", { timeout: 300_000 }, async () => {
  const cluster = await pushed();
  await cluster.apply({ replication: [{ match: "**", regions: { us: "eager" }, minRegions: 1 }] });

  await cluster.world.runFor(2 * HOUR_MS);
  await restart(cluster.at("us-1"));
  await cluster.world.runFor(2 * HOUR_MS);
  await restart(cluster.at("eu-1"));
  while (cluster.holders(LAYER).length < 2 && cluster.world.nowMs < 8 * HOUR_MS) await cluster.world.runFor(60_000);

  await expectCopiedOnce(cluster, 2);
});

test("a lazy pull breaks only when its node is killed, and resumes there", { timeout: 300_000 }, async () => {
  const cluster = await pushed();
  const us = cluster.at("us-1");
  const received: Buffer[] = [];

  const first = resumePull(us, received);
  expect(await cluster.world.run(Promise.race([first, cluster.world.delay(3 * HOUR_MS)]))).toBeUndefined();
  await restart(us);
  const isComplete = await cluster.world.run(resumePull(us, received));
  await cluster.world.runFor(1_000);

  expect([isComplete, Buffer.concat(received).equals(LAYER)]).toEqual([true, true]);
  await expectCopiedOnce(cluster, 1);
});
