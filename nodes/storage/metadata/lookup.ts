import { encodeChange } from "../../../shared/crdt/change.ts";
import { type RegisterKey, winnerOf } from "../../../shared/crdt/register.ts";
import { absentPartsOf } from "../../../shared/crdt/sparse.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { readManifest } from "../../../shared/oci/manifest.ts";
import { isImageMediaType } from "../../../shared/oci/media-types.ts";
import type { Reference, RepositoryName } from "../../../shared/oci/reference.ts";
import { RepositoryGraph } from "../images/repository-graph.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";

/** Limits on the children of an index in one response, because a client is waiting. The rest arrive by replication. */
const MANIFESTS_MAX = 256;
const BYTES_MAX = 256 * 1024;

/**
 * Encodes the registers of a tag or digest for a peer that is missing them: the manifest with its bytes, then its
 * children, because an index is not served without them, and last the tag.
 */
export async function lookUp(
  reader: MetadataReader,
  repo: RepositoryName,
  reference: Reference,
): Promise<readonly Uint8Array[]> {
  if (reference.kind === "digest") return await manifestsFrom(reader, repo, reference.digest);
  const key: RegisterKey = { kind: "tag", repo, tag: reference.tag };
  const register = await reader.register(key);
  const winner = winnerOf(register)?.value;
  if (winner === undefined) return [];
  const manifests = winner.kind === "tag" ? await manifestsFrom(reader, repo, winner.digest) : [];
  return [...manifests, encodeChange({ key, register, content: undefined })];
}

async function manifestsFrom(
  reader: MetadataReader,
  repo: RepositoryName,
  root: Digest,
): Promise<readonly Uint8Array[]> {
  const graph = new RepositoryGraph(reader.view, repo);
  const changes: Uint8Array[] = [];
  const digests = new Set([root]);
  let bytes = 0;
  for (const digest of digests) {
    const key: RegisterKey = { kind: "manifest", repo, digest };
    const register = await reader.register(key);
    const link = winnerOf(register)?.value;
    if (link === undefined) continue;
    // A deleted manifest's bytes may still be stored. They are sent only as the child of an index.
    const content = link.kind === "manifest" || digest !== root ? await reader.content(digest) : undefined;
    bytes += content?.length ?? 0;
    if (bytes > BYTES_MAX && digest !== root) break;
    changes.push(encodeChange({ key, register, content }));
    if (link.kind !== "manifest" || content === undefined || isImageMediaType(link.mediaType)) continue;
    const manifest = readManifest(content, link.mediaType);
    for (const part of await graph.directPartsOf({ manifest, absent: absentPartsOf(register) })) {
      if (part.kind === "manifest" && digests.size < MANIFESTS_MAX) digests.add(part.digest);
    }
  }
  return changes;
}
