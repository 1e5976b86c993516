/** Copies that would be too expensive to repeat: each goes on with the bytes that it has. */
import { describe, expect, test } from "vitest";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { startOnBucket } from "../../support/simulated/bucket-cluster.ts";
import { bytesOf } from "../../support/simulated/pulling-node.ts";
import { manifestOf, SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { APP, CONFIG, downloads, HUB, pullManifest, startCache } from "../upstreams/cached-image.ts";

const MIB = 1024 * 1024;
const LAYER = bytesOf(16 * MIB);
const DIGEST = digestOf(LAYER);
const NAMES = ["eu-1", "us-1"];

/** An eager copy from eu-1 to us-1 has begun, and takes about 16 s. */
async function copying(onDisk: readonly string[]) {
  const config = { peers: { maxConnections: 1 } };
  const started = await startOnBucket(NAMES, { onDisk, config, wan: { connectionBytesPerSecond: MIB } });
  const { cluster, owners } = started;
  await cluster.apply({ replication: [{ match: "**", minRegions: 1 }] });
  await cluster.at("eu-1").push("app", LAYER);
  await cluster.apply({ replication: [{ match: "**", regions: { us: "eager" }, minRegions: 1 }] });
  const isCopied = (): boolean => [...cluster.holders(LAYER), ...owners(LAYER)].includes("us-1");
  return { ...started, isCopied, crossings: () => cluster.wanBytes("eu", "us") / LAYER.length };
}

describe("from a peer", () => {
  test.for([
    ["us-1", "disk"],
    ["eu-1", "disk"],
    ["us-1", "S3"],
    ["eu-1", "S3"],
  ] as const)("after %s was killed, on %s", async ([name, store]) => {
    const { cluster, isCopied, crossings } = await copying(store === "disk" ? NAMES : []);
    while (crossings() < 0.5) await cluster.world.runFor(500);

    await cluster.at(name).kill();
    await cluster.world.runFor(60_000);
    expect(isCopied()).toBe(false);
    await cluster.at(name).start();
    await cluster.world.runFor(90_000);

    expect(isCopied()).toBe(true);
    expect(crossings()).toBeLessThan(1.05);
  });

  test("after the bucket has refused the complete layer", async () => {
    const { cluster, bucket, isCopied, crossings } = await copying(["eu-1"]);
    while (crossings() < 0.5) await cluster.world.runFor(500);

    bucket.faults.outage = "down";
    await cluster.world.runFor(60_000);
    expect(isCopied()).toBe(false);
    bucket.faults.outage = undefined;
    await cluster.world.runFor(90_000);

    expect(isCopied()).toBe(true);
    expect(crossings()).toBeLessThan(1.05);
  });

  test("with only its last byte missing, from a holder that would need minutes to hash the layer", async () => {
    const { cluster } = await copying(NAMES);
    const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
    await us.kill();
    await eu.stop();
    await eu.start();
    eu.storageFaults.diskMs = 2_000;
    const startedMs = cluster.world.nowMs;

    const chunks = eu.node.peerService(us.node.self).readBlob(DIGEST, LAYER.length - 1, SIGNAL, {});
    const received = await cluster.world.run(Array.fromAsync(chunks, (chunk) => Buffer.from(chunk)));

    expect(Buffer.concat(received)).toEqual(LAYER.subarray(-1));
    expect(cluster.world.nowMs - startedMs).toBeLessThan(25_000);
  });
});

describe("from an upstream", () => {
  /** Half of the layer has arrived. */
  async function downloading() {
    const { cluster, hub } = await startCache(["eu-1"]);
    hub.publish("app:v1", manifestOf([CONFIG, LAYER]), [CONFIG, LAYER]);
    const eu = cluster.at("eu-1");
    await pullManifest(eu);
    while (hub.sentBytes(LAYER) < LAYER.length / 2) await cluster.world.runFor(500);
    return { cluster, hub, eu, timesSent: () => hub.sentBytes(LAYER) / LAYER.length };
  }

  test.for(["kill", "stop"] as const)("after a %s of the node", async (how) => {
    const { eu, timesSent } = await downloading();

    await eu[how]();
    await eu.start();
    await eu.pull(APP, LAYER);

    expect(timesSent()).toBeLessThan(1.05);
  });

  test("after the upstream has refused it for a while, as with expired credentials", async () => {
    const { cluster, hub, eu, timesSent } = await downloading();

    hub.fault = () => new UpstreamError("denied", "the token has expired");
    await cluster.world.runFor(60_000);
    hub.mend();
    await eu.pull(APP, LAYER);

    expect(timesSent()).toBeLessThan(1.05);
  });

  test("after a stall, which its client does not notice", async () => {
    const { hub, eu, timesSent } = await downloading();
    const stalls = new Set([10 * MIB, 14 * MIB]);
    hub.fault = (_, offset) => (stalls.delete(offset) ? "silent" : undefined);

    await eu.pull(APP, LAYER);

    expect([stalls.size, timesSent()]).toEqual([0, 1]);
    expect(downloads(hub).filter(({ name }) => name === DIGEST)).toHaveLength(3);
  });

  test("but not from another upstream, which has to send every byte itself", async () => {
    const { cluster, hub, eu } = await downloading();
    hub.fault = () => new UpstreamError("denied", "the token has expired");
    const url = "http://127.0.0.1:2";
    const other = cluster.upstreams.at(url);
    other.publish("app:v1", manifestOf([CONFIG, LAYER]), [CONFIG, LAYER]);
    await cluster.apply({ upstreams: [HUB, { prefix: "other", url }] });

    await pullManifest(eu, "v1", "other/app");
    await eu.pull("other/app", LAYER);

    expect(other.sentBytes(LAYER)).toBe(LAYER.length);
  });

  test("unless the bytes were wrong: they break one pull, and are dropped", async () => {
    const { cluster, hub, eu } = await downloading();
    hub.fault = () => "wrong-bytes";
    await cluster.world.runFor(1_000);
    await eu.kill();
    hub.mend();
    await eu.start();

    await expect(eu.pull(APP, LAYER)).rejects.toMatchObject({ code: "UNAVAILABLE" });
    await eu.pull(APP, LAYER);

    expect(cluster.holders(LAYER)).toEqual(["eu-1"]);
  });
});
