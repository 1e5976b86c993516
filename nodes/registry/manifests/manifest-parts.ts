/** Checks that a repository has a manifest's parts: `blobs`, `children`, and other index entries (`others`). */

import { ERRORS_LISTED_MAX } from "../../../shared/limits.ts";
import { type Descriptor, isSupported, type SupportedDescriptor } from "../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError, type SubError } from "../../../shared/oci/errors.ts";
import type { Manifest } from "../../../shared/oci/manifest.ts";
import { isIndexMediaType } from "../../../shared/oci/media-types.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { purgeNoticedAt } from "../../storage/gc/purge-notice.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import { linkStateOf } from "../blobs/blob-link-state.ts";
import type { RemoteBlob } from "../consistency/ask-peers.ts";
import { manifestUnavailable } from "../consistency/manifest-unavailable.ts";

export type RemoteBlobs = ReadonlyMap<Digest, RemoteBlob>;
export type IncomingManifest = { readonly repo: RepositoryName; readonly digest: Digest; readonly manifest: Manifest };

/**
 * Returns the absent parts. Without `allowSparse` a part may be absent only if it was absent at an earlier push, so
 * that every node can tag a sparse manifest.
 * @throws {RegistryError} `MANIFEST_BLOB_UNKNOWN` per missing part; `UNAVAILABLE` if a child's bytes are missing.
 */
export async function expectParts(
  transaction: Transaction,
  pushed: IncomingManifest,
  atPeers: RemoteBlobs,
  allowSparse: boolean,
): Promise<readonly Digest[]> {
  const { repo, digest, manifest } = pushed;
  const absent: Digest[] = [];
  const refusals: SubError[] = [];
  for await (const part of missingParts(transaction, pushed, atPeers)) {
    // A purged part is not omitted on purpose: the client may have skipped its upload after a HEAD found it.
    const mayBeLeftOut = allowSparse && (await purgeNoticedAt(transaction.view, part.digest)) === undefined;
    const isAllowed = mayBeLeftOut || (await transaction.absentParts(repo, digest)).includes(part.digest);
    // A linked blob is merely unreachable. Recording it as absent would keep it from being replicated.
    const isUnreachable = !manifest.children.includes(part) && (await transaction.linksBlob(repo, part.digest));
    if (isAllowed && !isUnreachable) absent.push(part.digest);
    else refusals.push(refusalFor(part));
    if (refusals.length === ERRORS_LISTED_MAX) break;
  }

  const [first, ...others] = refusals;
  if (first !== undefined) throw new RegistryError(first.code, first.detail, { others });
  await expectLocalChildren(transaction, pushed, atPeers);
  return absent;
}

/** Returns a part for whose lack the push would be refused. With `includesOptional`, also one that it would newly omit. */
export async function firstMissingPart(
  reader: MetadataReader,
  pushed: IncomingManifest,
  atPeers: RemoteBlobs,
  { allowSparse, includesOptional }: { readonly allowSparse: boolean; readonly includesOptional: boolean },
): Promise<Digest | undefined> {
  const { repo, manifest } = pushed;
  const absent = await reader.absentParts(repo, pushed.digest);
  for await (const { digest } of missingParts(reader, pushed, atPeers)) {
    const isOptional = allowSparse && !(await reader.linksBlob(repo, digest));
    if (!absent.includes(digest) && (includesOptional || !isOptional)) return digest;
  }
  if (!includesOptional || (await reader.manifestLink(repo, pushed.digest)) !== undefined) return undefined;
  for (const digest of blobsWithoutUrl(manifest)) {
    if (!(await hasBlob(reader, repo, digest, { isKnown: false, atPeers }))) return digest;
  }
  return undefined;
}

/** Lists the optional blobs that have no URL. Pulls can only get them from here, so the client has probably sent them. */
export function blobsWithoutUrl({ external }: Manifest): readonly Digest[] {
  return external.filter(isSupported).flatMap(({ digest, urls }) => (urls.length === 0 ? digest : []));
}

async function* missingParts(
  reader: MetadataReader,
  { repo, digest, manifest }: IncomingManifest,
  atPeers: RemoteBlobs,
): AsyncGenerator<SupportedDescriptor, void> {
  const hasManifest = async (one: Digest): Promise<boolean> => (await reader.manifestLink(repo, one)) !== undefined;
  // An existing manifest is pushed again to tag it. It was validated before, so its blobs need not be reachable.
  const lookup = { isKnown: await hasManifest(digest), atPeers };
  for (const part of manifest.blobs) if (!(await hasBlob(reader, repo, part.digest, lookup))) yield part;
  for (const part of manifest.children) if (!(await hasManifest(part.digest))) yield part;
  for (const part of manifest.others) {
    if (!(await hasManifest(part.digest)) && !(await hasBlob(reader, repo, part.digest, lookup))) yield part;
  }
}

/**
 * Lists the children that are sparse indexes. The parent must be served without waiting for them to be complete: once
 * such a child is deleted, a new node cannot learn which of its children were omitted on purpose.
 */
export async function sparseChildren(
  transaction: Transaction,
  repo: RepositoryName,
  { children }: Manifest,
): Promise<readonly Digest[]> {
  const sparse: Digest[] = [];
  for (const { digest } of children) {
    const isIndex = isIndexMediaType((await transaction.manifestLink(repo, digest))?.mediaType ?? "");
    if (isIndex && (await transaction.absentParts(repo, digest)).length > 0) sparse.push(digest);
  }
  return sparse;
}

/**
 * Refuses an index while the bytes of a child are unreachable. The index would not be served until they arrive, and its
 * tag would keep resolving to the old manifest.
 */
async function expectLocalChildren(
  transaction: Transaction,
  { repo, manifest }: Pick<IncomingManifest, "repo" | "manifest">,
  atPeers: RemoteBlobs,
): Promise<void> {
  for (const { digest } of manifest.children) {
    if ((await transaction.manifest(repo, digest)) !== undefined) continue;
    // A peer confirms only the child's own bytes. If those are local, the child is an index with a missing child.
    if (atPeers.has(digest) && (await transaction.content(digest)) === undefined) continue;
    const link = await transaction.manifestLink(repo, digest);
    if (link !== undefined) throw manifestUnavailable({ digest }, link.version);
  }
}

function refusalFor({ digest, mediaType, size }: Descriptor): SubError {
  return { code: "MANIFEST_BLOB_UNKNOWN", detail: { digest, mediaType, size } };
}

/**
 * Reports whether the repository has the blob, as far as reachable nodes know, and whether its bytes are available.
 * With `isKnown` (the manifest already exists), the bytes need not be reachable. `atPeers` is what peers reported.
 */
export async function hasBlob(
  reader: MetadataReader,
  repo: RepositoryName,
  digest: Digest,
  { isKnown, atPeers }: { readonly isKnown: boolean; readonly atPeers: RemoteBlobs },
): Promise<boolean> {
  const linkState = await linkStateOf(reader, repo, digest);
  const reported = atPeers.get(digest);
  const pinned = reported?.isPinned(await purgeNoticedAt(reader.view, digest)) === true ? reported : undefined;
  switch (linkState) {
    case "removed":
    case "unverified":
      return false;
    case "linked":
      return isKnown || pinned !== undefined || (await reader.blobSize(digest)) !== undefined;
    case "unknown":
      return pinned?.isLinked === true;
  }
}
