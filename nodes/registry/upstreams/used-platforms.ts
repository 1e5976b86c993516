/** Finds the children of a new index that replace those of an old one which clients have asked for. */

import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { type Descriptor, formatPlatform, isRunnable, isSupported } from "../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { IndexManifest } from "../../../shared/oci/manifest.ts";
import { isIndexMediaType } from "../../../shared/oci/media-types.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { askLastPulls, type LastPullsDeps } from "../../cluster/pulls/last-pulls.ts";
import { ImageReader } from "../../cluster/scanning/image-reader.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

/** BuildKit's link from an attestation to its image. Docker pulls the two together. */
const ATTESTED = "vnd.docker.reference.digest";

export type UsedPlatformsDeps = LastPullsDeps & { readonly metadata: Pick<Metadata, "reader"> };

export type Successor = { readonly old: Digest; readonly next: Digest };

/**
 * Of the platforms that are cached, returns those that a client of any member has pulled. The others were only fetched
 * ahead, and would otherwise be fetched ahead for ever. Where the records cannot tell, it returns all.
 */
export async function usedPlatforms(
  deps: UsedPlatformsDeps,
  repo: RepositoryName,
  successor: Successor,
  signal: AbortSignal,
): Promise<readonly Successor[]> {
  const { reader } = deps.metadata;
  const cached = await cachedPlatforms(new ImageReader(reader, repo), successor);
  if (cached.length <= 1) return cached;
  const digests = cached.map(({ old }) => old);
  const { pulledMs, completeSinceMs, unanswered } = await askLastPulls(deps, repo, digests, signal);
  // A release that nobody has pulled says nothing about who uses the tag.
  if (unanswered.length > 0 || pulledMs.size === 0) return cached;
  const used: Successor[] = [];
  for (const platform of cached) {
    const link = await reader.manifestLink(repo, platform.old);
    const mayBeUnrecorded = link !== undefined && wallMsOf(link.version.hlc) < completeSinceMs;
    if (pulledMs.has(platform.old) || mayBeUnrecorded) used.push(platform);
  }
  return used;
}

async function cachedPlatforms(images: ImageReader, { old, next }: Successor): Promise<readonly Successor[]> {
  const [before, after] = [await images.manifest(old), await images.manifest(next)];
  if (before?.kind !== "index" || after?.kind !== "index") return [];
  const successors = childrenByRole(after);
  // `children` has only those that the repository holds.
  const held = new Set(before.children.map(({ digest }) => digest));
  return [...childrenByRole(before)].flatMap(([role, digest]) => {
    const successor = successors.get(role);
    return held.has(digest) && successor !== undefined ? [{ old: digest, next: successor }] : [];
  });
}

/** Children with the same role, such as the images for several versions of Windows, are told apart by their order. */
function childrenByRole({ entries }: IndexManifest): ReadonlyMap<string, Digest> {
  const byDigest = new Map<string | undefined, Descriptor>(entries.map((entry) => [entry.digest, entry]));
  const groups = Map.groupBy(entries.filter(isSupported), (entry) => {
    const attested = byDigest.get(entry.annotations?.[ATTESTED]);
    return attested === undefined ? roleOf(entry) : `about ${roleOf(attested)}`;
  });
  return new Map([...groups].flatMap(([role, group]) => group.map(({ digest }, at) => [`${role} ${at}`, digest])));
}

function roleOf({ platform, mediaType }: Descriptor): string {
  if (isRunnable(platform)) return formatPlatform(platform);
  return isIndexMediaType(mediaType) ? "index" : "other";
}
