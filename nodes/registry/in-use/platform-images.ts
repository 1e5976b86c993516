/** Finds the images of an index that a list's machines would pull. A cache or a sparse push may have only some. */
import { formatPlatform, isRunnable, type SupportedDescriptor } from "../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { isIndexMediaType } from "../../../shared/oci/media-types.ts";
import { bestFor, splitPlatform } from "../../../shared/oci/platform-match.ts";
import type { RepositoryGraph } from "../../storage/images/repository-graph.ts";

/** `isCertain`: a machine is known to pull it. Otherwise one may. */
export type PlatformImage = { readonly digest: Digest; readonly name: string; readonly isCertain: boolean };

/**
 * Returns `undefined` if the index has an image for none of `platforms`. One suffices, because a cluster of mixed
 * machines runs each workload on those that fit. Returns nothing for a manifest that is no index.
 */
export async function platformImages(
  graph: RepositoryGraph,
  index: Digest,
  platforms: readonly string[],
): Promise<readonly PlatformImage[] | undefined> {
  const entries: SupportedDescriptor[] = [];
  const indexes = new Set([index]);
  for (const digest of indexes) {
    for (const child of (await graph.linked(digest))?.manifest?.children ?? []) {
      const isNested = isIndexMediaType(child.mediaType) && (await graph.linked(child.digest)) !== undefined;
      if (isNested) indexes.add(child.digest);
      else if (child.platform === undefined || isRunnable(child.platform)) entries.push(child);
    }
  }
  const best = platforms.flatMap((platform) => bestFor(splitPlatform(platform), entries));
  const possible = entries.filter(({ platform }) => platforms.length === 0 || platform === undefined);
  if (entries.length > 0 && best.length + possible.length === 0) return undefined;
  return (best.length > 0 ? best : possible).map(({ digest, platform }) => ({
    digest,
    name: platform === undefined ? digest : formatPlatform(platform),
    isCertain: best.length > 0,
  }));
}
