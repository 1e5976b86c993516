/** When a cached tag moves to a new index, finds the new manifests of the platforms that clients have been pulling. */

import { ATTESTED, type Descriptor, formatPlatform, isRunnable, isSupported } from "../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { IndexManifest } from "../../../shared/oci/manifest.ts";
import { isIndexMediaType } from "../../../shared/oci/media-types.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { isReachable, type PeerDirectory } from "../../cluster/membership/peer-directory.ts";
import { ScanReader } from "../../cluster/scanning/scan-reader.ts";
import { type PlatformUse, platformUse } from "../../storage/images/platform-use.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

export type UsedPlatformsDeps = {
  readonly metadata: Pick<Metadata, "reader">;
  readonly directory: Pick<PeerDirectory, "peers">;
};

export type Successor = { readonly old: Digest; readonly next: Digest };

/**
 * Returns the cached platforms whose layers a client of any member has `read`, so that unused ones are not prefetched
 * forever. If usage is unknown, also returns those that were prefetched because a read was `expected`.
 */
export async function usedPlatforms(
  { metadata: { reader }, directory }: UsedPlatformsDeps,
  repo: RepositoryName,
  successor: Successor,
): Promise<readonly Successor[]> {
  const byUse: Record<PlatformUse, Successor[]> = { read: [], expected: [], idle: [] };
  const indexes: Successor[] = [];
  for (const platform of await cachedPlatforms(new ScanReader(reader, repo), successor)) {
    // A nested index has no layers. Its platforms are evaluated after it has been fetched.
    const isIndex = isIndexMediaType((await reader.manifestLink(repo, platform.old))?.mediaType ?? "");
    (isIndex ? indexes : byUse[await platformUse(reader, repo, platform.old)]).push(platform);
  }
  // Usage is unknown if nobody has pulled the old image, or an unreachable peer may have served pulls.
  const isUsageKnown = byUse.read.length > 0 && directory.peers().every(isReachable);
  return [...indexes, ...byUse.read, ...(isUsageKnown ? [] : byUse.expected)];
}

async function cachedPlatforms(images: ScanReader, { old, next }: Successor): Promise<readonly Successor[]> {
  const [before, after] = [await images.manifest(old), await images.manifest(next)];
  if (before?.kind !== "index" || after?.kind !== "index") return [];
  const successors = childrenByRole(after);
  // Unlike `entries`, `children` lists only the manifests that the repository stores.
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
