/** Two regions with short periods of collection, and one image. */
import type { World } from "../../../cluster-sim/world.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import { type Member, SimCluster } from "../../support/simulated/sim-cluster.ts";

export const GC = { grace: "10s", trash: "10s", interval: "1s" };
export const UNTIL_REMOVED_MS = 30_000;
export const [BASE, LAYER] = [Buffer.from("base"), Buffer.from("layer")];
export const BOTH = ["eu-1", "us-1"];

type Scene = Record<"eu" | "us", Member> & {
  readonly cluster: SimCluster;
  readonly world: World;
  readonly image: Digest;
};

/** An image of which only eu has the blobs, unless it is replicated. */
export async function pushed({ minRegions = 1, gc = {} } = {}): Promise<Scene> {
  const cluster = await SimCluster.start(BOTH, { config: { gc: { ...GC, ...gc } } });
  await cluster.apply({ replication: [{ match: "**", minRegions }] });
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  const image = await eu.push("app", BASE, LAYER);
  await cluster.world.runFor(1_000);
  return { cluster, world: cluster.world, eu, us, image };
}

export function withForeignLayer(): Buffer {
  const config = { mediaType: "application/octet-stream", digest: digestOf(BASE), size: BASE.length };
  const mediaType = "application/vnd.oci.image.layer.nondistributable.v1.tar";
  const layers = [{ mediaType, digest: digestOf(LAYER), size: LAYER.length, urls: ["https://example.com/layer"] }];
  return Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType: OCI_IMAGE_MANIFEST, config, layers }));
}
