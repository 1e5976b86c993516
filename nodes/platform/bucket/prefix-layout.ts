/**
 * The objects below a node's prefix, which is laid out like a data directory:
 *
 *   blobs/sha256/ab/ab12…     committed blobs, named by digest
 *   quarantine/sha256-ab12…   blobs that failed digest verification
 *   meridian-store            a marker, written before the first blob
 *   meridian-owner            says which node of which cluster owns the prefix
 *   meridian-nonce-12ab…      shows the node's neighbours that they have the same bucket
 *   meridian-nonce-change-17  shows that the owner's data directory has changed
 */
import { algorithmOf, type Digest, hexOf, isDigest } from "../../../shared/oci/digest.ts";
import type { PrefixObject } from "../../ports/shared-bucket.ts";
import { relativeBlobPath } from "../blobs/blob-directories.ts";

export const MARKER_PATH = "meridian-store";
export const OWNER_PATH = "meridian-owner";

/** Precedes the number. Named like a nonce. Buckets hold such objects, and nodes of 0.8.0 read them. */
export const CHANGE_MARKER_PATH = noncePath("change-");

export function noncePath(nonce: string): string {
  return `meridian-nonce-${nonce}`;
}

export function quarantinePath(digest: Digest): string {
  return `quarantine/${algorithmOf(digest)}-${hexOf(digest)}`;
}

export function describePath(path: string): Pick<PrefixObject, "kind" | "digest"> {
  const isMarker = path === MARKER_PATH || path === OWNER_PATH || path.startsWith(noncePath(""));
  if (isMarker) return { kind: "marker", digest: undefined };
  const [, algorithm, ...rest] = path.split(/[/-]/);
  const digest = `${algorithm}:${rest.at(-1)}`;
  if (isDigest(digest) && relativeBlobPath(digest) === path) return { kind: "blob", digest };
  if (isDigest(digest) && quarantinePath(digest) === path) return { kind: "quarantined", digest };
  return { kind: "other", digest: undefined };
}
