/** Finds the copies on this node that images need, but that the policy wants elsewhere. */
import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { hasEnoughIn, replicasOf } from "../../protocol/image-targets.ts";
import { storedBlobs, uploadLinks } from "../../storage/gc/tables.ts";
import { type GcDeps, tableScanOf } from "./gc-deps.ts";

export type SurplusCopy = {
  readonly digest: Digest;
  readonly size: number;
  readonly reason: "cache" | "never";
  readonly usedMs: number;
};

/** Returns them least recently used first; lazy copies only `withCache`. */
export async function findSurplus(
  deps: GcDeps,
  withCache: boolean,
  signal: AbortSignal,
): Promise<readonly SurplusCopy[]> {
  const { metadata, blobs, placement } = deps;
  const { residency } = deps.transfers;
  const tableScan = tableScanOf(deps, signal);
  const isCached = async (digest: Digest): Promise<boolean> =>
    (await metadata.reader.repositoryOfBlob(digest)) !== undefined && !(await placement.map.isWantedHere(digest));

  const surplus = new Map<Digest, SurplusCopy>();
  for await (const { digest, size } of storedBlobs(tableScan)) {
    const reason = (await residency.isBarred(digest, metadata.self.region)) ? "never" : "cache";
    if (reason === "cache" && !(withCache && (await isCached(digest)))) continue;
    surplus.set(digest, { digest, size, reason, usedMs: await blobs.pins.lastUse(digest) });
  }

  // A barred blob may just have been uploaded to an allowed repository, whose manifest is still to come.
  for await (const { repo, digest } of uploadLinks(tableScan)) {
    if (surplus.get(digest)?.reason !== "never" || !residency.allows(repo)) continue;
    // The row of an upload outlives a delete of the blob.
    if (await metadata.reader.linksBlob(repo, digest)) surplus.delete(digest);
  }
  return [...surplus.values()].toSorted((left, right) => left.usedMs - right.usedMs);
}

/** Returns the other nodes whose copies together satisfy the policy; none if that takes this node, or a dead one. */
export async function sufficientReplicas(
  { metadata, placement: { images, map } }: GcDeps,
  digest: Digest,
): Promise<readonly NodeId[]> {
  const replicas = new Set<NodeId>();
  for await (const image of images.containing(digest)) {
    const targets = map.targetsOf(image);
    const chosen = targets.regions.flatMap((region) =>
      replicasOf(map.ring, targets, region, digest).map((node) => ({ node, region })),
    );
    const complete = targets.regions.filter((region) => hasEnoughIn(map.ring, targets, region, chosen));
    if (complete.length < targets.minRegions) return [];
    for (const { node } of chosen) replicas.add(node);
    if (replicas.has(metadata.self.node)) return [];
  }
  return [...replicas];
}
