/** Finds the copies on this node that images need, but that the policy wants elsewhere. */
import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { hasEnoughIn, keepersOf } from "../../protocol/image-targets.ts";
import { storedBlobs, uploadLinks } from "../../storage/gc/tables.ts";
import { type GcDeps, scannerOf } from "./gc-deps.ts";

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
  const scanner = scannerOf(deps, signal);
  const isCached = async (digest: Digest): Promise<boolean> =>
    (await metadata.reader.repositoryOfBlob(digest)) !== undefined && !(await placement.map.isWantedHere(digest));

  const surplus = new Map<Digest, SurplusCopy>();
  for await (const { digest, size } of storedBlobs(scanner)) {
    const reason = (await residency.isBarred(digest, metadata.self.region)) ? "never" : "cache";
    if (reason === "cache" && !(withCache && (await isCached(digest)))) continue;
    surplus.set(digest, { digest, size, reason, usedMs: await blobs.pins.lastUse(digest) });
  }

  // A barred blob may just have been uploaded to an allowed repository, whose manifest is still to come.
  for await (const { repo, digest } of uploadLinks(scanner)) {
    if (surplus.get(digest)?.reason !== "never" || !residency.allows(repo)) continue;
    // The row of an upload outlives a delete of the blob.
    if (await metadata.reader.linksBlob(repo, digest)) surplus.delete(digest);
  }
  return [...surplus.values()].toSorted((left, right) => left.usedMs - right.usedMs);
}

/** Returns the other nodes whose copies together satisfy the policy; none if that takes this node, or a dead one. */
export async function sufficientKeepers(
  { metadata, placement: { images, map } }: GcDeps,
  digest: Digest,
): Promise<readonly NodeId[]> {
  const keepers = new Set<NodeId>();
  for await (const image of images.containing(digest)) {
    const targets = map.targetsOf(image);
    const chosen = targets.regions.flatMap((region) =>
      keepersOf(map.ring, targets, region, digest).map((node) => ({ node, region })),
    );
    const complete = targets.regions.filter((region) => hasEnoughIn(map.ring, targets, region, chosen));
    if (complete.length < targets.minRegions) return [];
    for (const { node } of chosen) keepers.add(node);
    if (keepers.has(metadata.self.node)) return [];
  }
  return [...keepers];
}
