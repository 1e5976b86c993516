/** A region on one bucket in which only eu-3 holds an image, and a node of another region on its own disk. */
import { type BucketRequest, blobPathOf } from "../../../cluster-sim/ports/sim-bucket.ts";
import type { World } from "../../../cluster-sim/world.ts";
import type { ReclaimResult } from "../../../shared/api/reclaim.ts";
import { invariant } from "../../../shared/invariant.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { type BucketCluster, startOnBucket } from "../../support/simulated/bucket-cluster.ts";
import { type ClusterSettings, type Member, SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { blob } from "../placement/placing.ts";

export const ROOT = "meridian/";
export const PREFIX = `${ROOT}eu-3/`;
export const LAYER_BYTES = 20_000;

/** The ring places the three layers on `gone`. Only `layer` is pushed, as `image`. */
export type Scene = BucketCluster &
  Record<"eu" | "gone" | "us", Member> &
  Record<"layer" | "other" | "stray", Buffer> & { readonly world: World; readonly image: Digest };

export async function startScene(settings: ClusterSettings = {}): Promise<Scene> {
  const started = await startOnBucket(["eu-1", "eu-2", "eu-3", "us-1"], { ...settings, root: ROOT, onDisk: ["us-1"] });
  const { cluster } = started;
  await cluster.apply({ replication: [{ match: "**", minRegions: 1, copies: 1 }] });
  const [eu, gone, us] = [cluster.at("eu-1"), cluster.at("eu-3"), cluster.at("us-1")];
  const { ring } = gone.node.operations.placement.map;
  const candidates = Array.from({ length: 40 }, (_, index) => blob(`layer ${index}`, LAYER_BYTES));
  const { region } = gone.node.self;
  const [layer, other, stray] = candidates.filter((one) => ring.nodesFor(region, digestOf(one))[0] === gone.name);
  invariant(layer !== undefined && other !== undefined && stray !== undefined, "eu-3 owns three of the layers");
  const image = await gone.push("app", layer);
  await cluster.world.runFor(2_000);
  return { ...started, world: cluster.world, eu, gone, us, layer, other, stray, image };
}

export async function change(at: Member, node: Member, action: "evict" | "admit" | "leave"): Promise<void> {
  await at.run(async ({ changeMember }) => await changeMember.run(node.name, action, SIGNAL));
}

export async function crashAndEvict({ world, eu, gone }: Scene): Promise<void> {
  await gone.crash();
  await change(eu, gone, "evict");
  await world.runFor(1_000);
}

/** The caller lets the time pass. */
export async function reclaiming({ node }: Member, options = {}): Promise<ReclaimResult> {
  const request = { node: "eu-3", actor: "admin", isDryRun: false, deletesUnknown: false, ...options };
  return await node.operations.reclaim(request, SIGNAL);
}

export async function reclaim(member: Member, options = {}): Promise<ReclaimResult> {
  return await member.run(async () => await reclaiming(member, options));
}

export function layers(count: number): ReclaimResult["found"] {
  return { count, bytes: count * LAYER_BYTES };
}

export async function evicted(settings = {}): Promise<Scene> {
  const scene = await startScene(settings);
  await crashAndEvict(scene);
  return scene;
}

/** No placement copies the layer of a deleted image, so it stays below the prefix of eu-3 alone. */
export async function deletedAndEvicted(settings = {}): Promise<Scene> {
  const scene = await startScene(settings);
  await scene.eu.deleteManifest("app", scene.image);
  await scene.world.runFor(1_000);
  await crashAndEvict(scene);
  return scene;
}

export function plant({ bucket }: Scene, bytes: Buffer): void {
  bucket.store(PREFIX + blobPathOf(digestOf(bytes)), bytes);
}

export function kindsLeft({ bucket }: Scene): readonly string[] {
  return bucket.objects(PREFIX).map(({ kind }) => kind);
}

/** Resolves when a reclaim has locked the prefix, and has sent its first delete. */
export async function untilDeleting({ bucket, world }: Scene): Promise<void> {
  const isByNeighbour = ({ client, operation, key }: BucketRequest): boolean =>
    operation === "delete" && key.startsWith(PREFIX) && client !== PREFIX;
  while (!bucket.requests.some(isByNeighbour)) await world.runFor(1);
}

export function plantMany(scene: Scene, count: number): void {
  for (let index = 0; index < count; index++) plant(scene, blob(`stray ${index}`, 20));
}
