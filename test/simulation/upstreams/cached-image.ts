/** A cluster in front of an upstream with one image, for tests that follow its blobs. */
import type { SimUpstream } from "../../../cluster-sim/ports/sim-upstreams.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { noise } from "../../support/fixtures/oci-fixtures.ts";
import { type Member, manifestOf, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, WITHOUT_GC } from "../placement/placing.ts";

export const HUB = { prefix: "hub", url: "http://127.0.0.1:1" };
export const APP = parseRepositoryName("hub/app");
export const CONFIG = blob("config");
/** Large enough to be resumed, and to be read while it arrives, which takes about 1.5 s. */
export const LAYER = noise(1536 * 1024, "layer");
export const BLOBS = [CONFIG, LAYER];
export const FIVE = ["eu-1", "eu-2", "us-1", "us-2", "ap-1"];

type Cache = { readonly cluster: SimCluster; readonly hub: SimUpstream };

export async function startCache(
  names: readonly string[],
  ...replication: NonNullable<PolicyDocument["replication"]>
): Promise<Cache> {
  const cluster = await SimCluster.start(names, WITHOUT_GC);
  await cluster.apply({ upstreams: [HUB], replication });
  const hub = cluster.upstreams.at(HUB.url);
  hub.bytesPerMs = 1_000;
  hub.publish("app:v1", manifestOf(BLOBS), BLOBS);
  return { cluster, hub };
}

export async function pullManifest(member: Member, reference = "v1", repo: string = APP): Promise<void> {
  await member.run(
    async (operations) => await operations.pullManifest.run(parseRepositoryName(repo), parseReference(reference)),
  );
}

/** The caller lets the time pass. */
export async function pullingImage(member: Member, repo: string = APP): Promise<void> {
  await member.node.operations.pullManifest.run(parseRepositoryName(repo), parseReference("v1"));
  await Promise.all(BLOBS.map(async (bytes) => await member.pulling(repo, bytes)));
}

export function timesSent(hub: SimUpstream): readonly number[] {
  return BLOBS.map((bytes) => hub.sentBytes(bytes) / bytes.length);
}

export function downloads(hub: SimUpstream): SimUpstream["requests"] {
  return hub.requests.filter(({ call }) => call === "readBlob");
}
