/** Derives from the rows of a batch which images and blobs it touches. */

import { decodeRegister } from "../../../shared/crdt/change.ts";
import { DEFERRED_IMAGES } from "../../../shared/crdt/deferred-images.ts";
import { type RegisterKey, targetOf, winnerOf } from "../../../shared/crdt/register.ts";
import { VERIFIED_BLOBS } from "../../../shared/crdt/upstream-verification.ts";
import { USED_PLATFORMS } from "../../../shared/crdt/used-platforms.ts";
import { type Digest, isDigest } from "../../../shared/oci/digest.ts";
import { isRepositoryName, type RepositoryName } from "../../../shared/oci/reference.ts";
import { imageOfVerdict, VERDICTS } from "../../../shared/security/verdict.ts";
import type { Write } from "../rows/writes.ts";
import * as keys from "../schema/keys.ts";
import { decodeTagRow } from "../schema/rows.ts";

/**
 * `manifest`: it was pushed, deleted, completed, tagged, untagged, has lost a parent, or its usage marker has changed.
 * `verdict`: its vulnerability scan result has changed. `blob-linked`, `blob-deleted`: a repository has gained or lost
 * the blob without a change to any manifest. `upload-linked`: the blob was uploaded or mounted to the repository at
 * this node. `blob-stored`, `blob-removed`: this node has gained or lost its bytes. A verification (`VERIFIED_BLOBS`) also
 * counts as `blob-stored`, since it may complete a cached image; the bytes need not be here then.
 *
 * `tombstone`: a delete has arrived for a manifest of which this node has neither a link nor the bytes, as most do in a
 * join. Subscribers need not load images for it: its attachments were images of their own already, no served index
 * lists it as a child, and a tag that waited for it is rewritten, which is a change of its own. So a batch reports only
 * one for each repository. A sweep finds the rest: its scan report, or an index that has it as an entry of unknown type.
 */
export type ImageChange =
  | {
      readonly kind: "manifest" | "tombstone" | "verdict" | "blob-linked" | "blob-deleted" | "upload-linked";
      readonly repo: RepositoryName;
      readonly digest: Digest;
    }
  | { readonly kind: "blob-stored" | "blob-removed"; readonly repo?: undefined; readonly digest: Digest };

const VERDICT_PREFIX = keys.documentsOf(VERDICTS.name, {}).from;
const PLATFORM_PREFIX = keys.documentsOf(USED_PLATFORMS.name, {}).from;
const DEFERRED_PREFIX = keys.documentsOf(DEFERRED_IMAGES.name, {}).from;
const VERIFICATION_PREFIX = keys.documentsOf(VERIFIED_BLOBS.name, {}).from;

/** Returns each change once. */
export function changesIn(rows: readonly Write[]): readonly ImageChange[] {
  const changes = new Map<string, ImageChange>();
  for (const row of rows) {
    for (const change of changesOf(row)) {
      changes.set(`${change.kind} ${change.repo ?? ""} ${change.kind === "tombstone" ? "" : change.digest}`, change);
    }
  }
  return [...changes.values()];
}

/** Key prefixes: b blobs, l upload links, x blob registers, m manifests, t tags, T tags by manifest, r references. */
function changesOf({ key, value, isBareTombstone }: Write): readonly ImageChange[] {
  if (key.startsWith(VERDICT_PREFIX)) {
    const image = imageOfVerdict(keys.registerOfRow(keys.bytesOf(key)));
    return image === undefined ? [] : [{ kind: "verdict", ...image }];
  }
  if (key.startsWith(PLATFORM_PREFIX) || key.startsWith(DEFERRED_PREFIX)) {
    return usageChanges(keys.registerOfRow(keys.bytesOf(key)));
  }
  if (key.startsWith(VERIFICATION_PREFIX)) return verificationChanges(keys.registerOfRow(keys.bytesOf(key)));
  const table = key.charAt(0);
  if (!"blxmTtr".includes(table)) return [];
  const bytes = keys.bytesOf(key);
  if (table === "b") {
    return [{ kind: value === undefined ? "blob-removed" : "blob-stored", digest: keys.digestPart(bytes, 0) }];
  }
  const repo = keys.repositoryPart(bytes, table === "r" ? 1 : 0);
  if (isBareTombstone === true) return [{ kind: "tombstone", repo, digest: keys.digestPart(bytes, 1) }];
  if (table === "l") {
    return value === undefined ? [] : [{ kind: "upload-linked", repo, digest: keys.digestPart(bytes, 1) }];
  }
  if (table !== "x") return manifestsOf(table, bytes, value).map((digest) => ({ kind: "manifest", repo, digest }));
  const isDeleted = value !== undefined && winnerOf(decodeRegister(value))?.value.kind === "removed";
  return [{ kind: isDeleted ? "blob-deleted" : "blob-linked", repo, digest: keys.digestPart(bytes, 1) }];
}

function usageChanges(key: RegisterKey): readonly ImageChange[] {
  const [repo = "", digest = ""] = key.kind === "document" ? key.name.split("@") : [];
  return isRepositoryName(repo) && isDigest(digest) ? [{ kind: "manifest", repo, digest }] : [];
}

function verificationChanges(key: RegisterKey): readonly ImageChange[] {
  const [, digest = ""] = key.kind === "document" ? key.name.split(" ") : [];
  return isDigest(digest) ? [{ kind: "blob-stored", digest }] : [];
}

function manifestsOf(table: string, key: Uint8Array, value: Uint8Array | undefined): readonly Digest[] {
  if (table === "t") {
    return value === undefined ? [] : decodeTagRow(value).register.versions.flatMap((one) => targetOf(one) ?? []);
  }
  if (table !== "r") return [keys.digestPart(key, 1)];
  // A new reference row means that the manifest has become complete. A deleted one may leave a child without its index.
  // The digest may also be a blob's, which readers then simply do not find among the manifests.
  const digest = keys.partsOf(key)[value === undefined ? 0 : 2] ?? "";
  return isDigest(digest) ? [digest] : [];
}
