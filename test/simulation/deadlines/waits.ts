/** Each function sets up a cluster in which one wait is long or endless, and returns a request that runs into it. */
import { onTestFinished } from "vitest";
import { SimDisk } from "../../../cluster-sim/ports/sim-disk.ts";
import { detach } from "../../../nodes/cluster/runtime/deadline.ts";
import { BLOB_FETCHES_MAX } from "../../../nodes/cluster/transfer/transfer-scheduler.ts";
import type { BlobStore } from "../../../nodes/ports/blob-store.ts";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { UPLOAD_FREE_BYTES_MIN } from "../../../shared/limits.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { type ScriptedServer, startScriptedServer } from "../../support/servers/scripted-server.ts";
import { type Member, manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, LAZY } from "../placement/placing.ts";
import { addScanner } from "../security/scanning-cluster.ts";
import { APP, pullManifest, startCache } from "../upstreams/cached-image.ts";
import { cachingRegions, HUB, pull, TTL_MS } from "../upstreams/caching-regions.ts";
import type { TimedRequest } from "./timed-client.ts";

export type Row<Expected> = readonly [wait: string, arrange: () => Promise<TimedRequest>, expected: Expected];

export const DEADLINE_MS = 25_000;
export const RANGE = { range: "bytes=290000-290999" };
export const FOR_EVER_MS = 86_400_000;
export const LAYER = blob("layer", 300_000);
const OTHERS = Array.from({ length: BLOB_FETCHES_MAX }, (_, at) => blob(`other ${at}`, 500_000));
const REPO = parseRepositoryName("app");
const PUSHED = `/v2/app/blobs/${digestOf(LAYER)}`;
const CACHED = `/v2/hub/app/blobs/${digestOf(LAYER)}`;
const CACHED_TAG = "/v2/hub/app/manifests/v1";
const UPLOAD = { method: "POST", path: `/v2/app/blobs/uploads/?digest=${digestOf(LAYER)}`, body: LAYER };

type Regions = Pick<SimCluster, "world"> & { readonly cluster: SimCluster; readonly eu: Member; readonly us: Member };

/** Only eu has the layers. */
async function twoRegions(...layers: readonly Buffer[]): Promise<Regions> {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  await cluster.apply({ replication: [LAZY] });
  for (const layer of layers) await cluster.at("eu-1").push(REPO, layer);
  return { cluster, world: cluster.world, eu: cluster.at("eu-1"), us: cluster.at("us-1") };
}

/** Only eu reaches the upstream, and its slots are taken for 50 s. */
export async function upstreamSlot(name: string): Promise<TimedRequest> {
  const { cluster, hub } = await startCache(["eu-1", "us-1"], LAZY);
  const eu = cluster.at("eu-1");
  hub.publish("app:v1", manifestOf([...OTHERS, LAYER]), [...OTHERS, LAYER]);
  hub.bytesPerMs = 10;
  hub.fault = ({ node }) => (node === eu.name ? undefined : new UpstreamError("unreachable", "no route"));
  await pullManifest(eu);
  detach(Promise.all(OTHERS.map(async (other) => await eu.pulling(APP, other))));
  await cluster.world.runFor(2_000);
  return { world: cluster.world, at: cluster.at(name), path: CACHED };
}

/** The holder sends 10 kB a second of each of the `others`, which us is pulling. It fails to read `unreadable`. */
async function slowHolder(others: readonly Buffer[], unreadable?: Buffer): Promise<TimedRequest> {
  const { cluster, world, eu, us } = await twoRegions(LAYER, ...others);
  const { self, peerService } = eu.node;
  const trickle = async function* (digest: Digest, chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    if (unreadable !== undefined && digest === digestOf(unreadable)) throw new RegistryError("UNAVAILABLE", undefined);
    for await (const chunk of chunks) {
      for (let at = 0; at < chunk.length; at += 20_000) {
        yield chunk.subarray(at, at + 20_000);
        await world.delay(2_000);
      }
    }
  };
  cluster.network.kill(eu.name);
  cluster.network.listen(self, (caller) => {
    const calls = peerService(caller);
    return { ...calls, readBlob: (...read) => trickle(read[0], calls.readBlob(...read)) };
  });
  await world.runFor(5_000);
  detach(Promise.all(others.map(async (other) => await us.pulling(REPO, other))));
  await world.runFor(1_000);
  return { world, at: us, path: PUSHED };
}

/** The slots for the holder's region are taken for 50 s. */
export async function peerSlot(): Promise<TimedRequest> {
  return await slowHolder(OTHERS);
}

/** The only holder fails every read of the layer, while other layers keep arriving from it. */
export async function failingHolderOnBusyLink(): Promise<TimedRequest> {
  return await slowHolder(OTHERS.slice(0, 4), LAYER);
}

/** Other layers fill a link of 100 kB/s for a minute, but leave slots free. */
export async function busyLink(): Promise<TimedRequest> {
  const others = OTHERS.slice(0, 12);
  const { cluster, world, eu, us } = await twoRegions(LAYER, ...others);
  cluster.network.set(eu.name, us.name, { bytesPerSecond: 100_000 });
  detach(Promise.all(others.map(async (other) => await us.pulling(REPO, other))));
  await world.runFor(1_000);
  return { world, at: us, path: PUSHED };
}

/** Clients that read nothing hold the slots for 100 s. */
export async function fullDiskSlot(): Promise<TimedRequest> {
  const { world, us } = await twoRegions(LAYER);
  us.storageFaults.takenBytes = 2 ** 40 - UPLOAD_FREE_BYTES_MIN;
  await world.runFor(1_000);
  for (const _ of OTHERS) {
    const opened = await us.run(async ({ pullBlob }) => await pullBlob.run(REPO, digestOf(LAYER), SIGNAL));
    const chunks = opened.read({ start: 0, end: LAYER.length }, SIGNAL)[Symbol.asyncIterator]();
    await world.run(chunks.next());
    world.after(100_000, () => detach(chunks.return?.()));
  }
  return { world, at: us, path: PUSHED };
}

export async function silentHolder(): Promise<TimedRequest> {
  const { cluster, world, eu, us } = await twoRegions(LAYER);
  cluster.network.stall(eu.name, us.name, FOR_EVER_MS);
  return { world, at: us, path: PUSHED };
}

/** The disk of eu hangs, and the request goes to the node `name`. */
export async function hungRead(name: string, headers = {}): Promise<TimedRequest> {
  const { cluster, world, eu } = await twoRegions(LAYER);
  eu.storageFaults.diskMs = FOR_EVER_MS;
  return { world, at: cluster.at(name), path: PUSHED, headers };
}

export async function hungWrite(): Promise<TimedRequest> {
  const { world, eu } = await twoRegions();
  eu.storageFaults.diskMs = FOR_EVER_MS;
  return { ...UPLOAD, world, at: eu };
}

export async function slowVerification(): Promise<TimedRequest> {
  const large = blob("large", 12 * 1024 * 1024);
  const { world, eu } = await twoRegions(large);
  await eu.stop();
  await eu.start();
  await world.runFor(5_000);
  eu.storageFaults.diskMs = 3_000;
  return { world, at: eu, path: `/v2/app/blobs/${digestOf(large)}`, headers: { range: "bytes=-1" } };
}

export async function upstreamLayer(bytesPerMs: number, headers = {}): Promise<TimedRequest> {
  const { cluster, hub } = await startCache(["eu-1", "us-1"], LAZY);
  hub.publish("app:v1", manifestOf([LAYER]), [LAYER]);
  hub.bytesPerMs = bytesPerMs;
  await pullManifest(cluster.at("eu-1"));
  return { world: cluster.world, at: cluster.at("eu-1"), path: CACHED, headers };
}

export async function silentUpstream(path: string): Promise<TimedRequest> {
  const { world, eu, upstream } = await cachingRegions();
  upstream.fault = () => "silent";
  return { world, at: eu, path: `/v2/hub/app/${path}` };
}

export async function longTagList(): Promise<TimedRequest> {
  const { world, eu, upstream, publish } = await cachingRegions();
  for (let tag = 0; tag < 20; tag += 1) publish("1", `v${tag}`);
  upstream.tagPageMs = 2_000;
  return { world, at: eu, path: "/v2/hub/app/tags/list" };
}

export async function movedTag(): Promise<TimedRequest> {
  const { world, eu, upstream, publish } = await cachingRegions();
  publish("1");
  await pull(eu);
  await world.runFor(TTL_MS);
  publish("2");
  upstream.fault = ({ call }) => (call === "manifest" ? "silent" : undefined);
  return { world, at: eu, path: CACHED_TAG };
}

/** The manifest takes 10 s. Its signatures, and the layers for its scan, never come. */
export async function gate(
  rule: Omit<NonNullable<PolicyDocument["security"]>[number], "match">,
): Promise<TimedRequest> {
  const { cluster, world, eu, upstream, publish } = await cachingRegions();
  await addScanner(cluster, "us-1");
  await cluster.apply({ upstreams: [HUB], security: [{ match: "hub/**", ...rule }] });
  publish("1");
  upstream.roundTripMs = 5_000;
  upstream.fault = ({ call, name }) => (call === "manifest" || name === "v1" ? undefined : "silent");
  return { world, at: eu, path: CACHED_TAG };
}

export async function cutOffRead(header: "min-version" | "max-staleness-ms"): Promise<TimedRequest> {
  const { cluster, world, eu, us } = await twoRegions(LAYER);
  cluster.isolate(us);
  await world.runFor(60_000);
  const request = { repo: REPO, digest: digestOf(LAYER), actor: "test" };
  const token = await eu.run(async ({ deleteBlob }) => await deleteBlob(request, SIGNAL));
  const headers = { [`meridian-${header}`]: header === "min-version" ? token : "1" };
  return { world, at: us, path: PUSHED, headers };
}

/** The session's node is a member, but answers no PUT before `commitMs`, and other requests only if `isAlive`. */
export async function forwardedUpload(commitMs: number, isAlive: boolean): Promise<TimedRequest> {
  const regions = await twoRegions();
  const { world, eu } = regions;
  const owner = await startScriptedServer(({ method }) => ({
    status: method === "PUT" ? 201 : 204,
    headers: { "meridian-node": eu.name },
    ...((method === "PUT" || !isAlive) && { after: world.delay(commitMs) }),
  }));
  return { ...(await uploadOwnedBy(owner, regions)), hasArrived: () => owner.received.length > 0 };
}

/** The body is larger than all buffers on its way. */
export async function unreadForwardedUpload(): Promise<TimedRequest> {
  const owner = await startScriptedServer(() => ({}));
  let hasArrived = false;
  owner.server.removeAllListeners("request").on("request", () => void (hasArrived = true));
  const request = await uploadOwnedBy(owner, await twoRegions());
  return { ...request, body: Buffer.alloc(64 * 2 ** 20), hasArrived: () => hasArrived };
}

/** Begins an upload at eu, for whose registry `owner` stands in, and returns its last request, to us. */
async function uploadOwnedBy(owner: ScriptedServer, { world, eu, us }: Regions): Promise<TimedRequest> {
  onTestFinished(async () => await owner[Symbol.asyncDispose]());
  await eu.stop();
  await eu.start({ registry: `http://${owner.host}` });
  await world.runFor(5_000);
  const { id } = await eu.run(async ({ uploads }) => await uploads.start(REPO, "test"));
  return { world, at: us, method: "PUT", path: `/v2/app/blobs/uploads/${id}?digest=${digestOf(LAYER)}` };
}

/** The session's node has been down for `downMs`. */
export async function absentOwner(downMs: number): Promise<TimedRequest> {
  const { world, eu, us } = await twoRegions();
  const { id } = await eu.run(async ({ uploads }) => await uploads.start(REPO, "test"));
  await eu.crash();
  await world.runFor(downMs);
  return { world, at: us, method: "PATCH", path: `/v2/app/blobs/uploads/${id}`, body: LAYER };
}

export async function absentUploader(): Promise<TimedRequest> {
  const { world, eu, us } = await twoRegions();
  await eu.upload(REPO, LAYER);
  await eu.crash();
  return { world, at: us, method: "PUT", path: "/v2/app/manifests/v1", body: manifestOf([LAYER]) };
}

export async function busySession(): Promise<TimedRequest> {
  const { world, eu } = await twoRegions();
  const { uploads } = eu.node.operations;
  const { id } = await world.run(uploads.start(REPO, "test"));
  const stalled = async function* (): AsyncGenerator<Uint8Array> {
    await world.delay(FOR_EVER_MS);
    yield LAYER;
  };
  detach(uploads.append({ repo: REPO, id, body: stalled(), range: undefined, signal: SIGNAL }));
  return { world, at: eu, method: "PATCH", path: `/v2/app/blobs/uploads/${id}`, body: LAYER };
}

/** The push spends `diskMs` on the disk before it begins to wait for a region that is cut off. */
export async function writeConcern(
  concern: { timeout?: string; onTimeout?: "degrade" },
  diskMs = 5_000,
): Promise<TimedRequest> {
  const { cluster, world, eu, us } = await twoRegions();
  await cluster.apply({ replication: [{ match: "**", writeConcern: { regions: 2, ...concern } }] });
  cluster.isolate(us);
  await eu.upload(REPO, LAYER);
  eu.storageFaults.diskMs = diskMs;
  world.after(1_000, () => void (eu.storageFaults.diskMs = 0));
  return { world, at: eu, method: "PUT", path: "/v2/app/manifests/v1", body: manifestOf([LAYER]) };
}

/** Reads as the S3 driver does: once for the checksum, and once for each attempt, which times out. */
export async function stallingBucket(): Promise<TimedRequest> {
  const cluster = SimCluster.unstarted(["eu-1"]);
  const [{ world }, eu] = [cluster, cluster.at("eu-1")];
  const put: BlobStore["put"] = async (_, staging) => {
    for (const waitMs of [0, 23_000, 23_000, FOR_EVER_MS]) {
      await Array.fromAsync(staging.read({ start: 0, end: staging.size() }));
      await world.delay(waitMs);
    }
  };
  await eu.start({ ports: { blobStore: Object.assign(new SimDisk(), { isRemote: true, put }) } });
  await world.runFor(5_000);
  return { ...UPLOAD, world, at: eu };
}

/** The bucket takes `partMs` for each 30 kB of an object, so even the node's self-tests stall. */
export async function bucket(partMs: number): Promise<TimedRequest> {
  const cluster = SimCluster.unstarted(["eu-1"]);
  const [{ world }, eu, objects] = [cluster, cluster.at("eu-1"), new SimDisk()];
  const put: BlobStore["put"] = async (digest, staging) => {
    const object = await objects.stage(staging.name);
    for (let start = 0; start < staging.size(); start += 30_000) {
      const end = Math.min(start + 30_000, staging.size());
      for await (const chunk of staging.read({ start, end })) await object.append(chunk);
      await world.delay(partMs);
    }
    await object.commit(digest);
  };
  await eu.start({ ports: { blobStore: Object.assign(objects, { isRemote: true, put }) } });
  await world.runFor(5_000);
  return { ...UPLOAD, world, at: eu };
}
