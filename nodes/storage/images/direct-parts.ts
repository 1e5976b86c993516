/**
 * Decides which descriptors of one manifest are parts of its image, and whether each is a manifest or a blob. It uses
 * only the repository's registers, never the bytes that this node happens to hold, so all nodes decide alike.
 *
 * - Config, layers and entries are *required*. An entry of unknown type (`others`) is a manifest if pushed as one.
 * - Foreign layers, and whatever a manifest of an unknown type lists, are *optional*: parts only if they were pushed.
 * - Descriptors absent when a sparse manifest was pushed are not parts, except children that were pushed later.
 */
import { winnerOf } from "../../../shared/crdt/register.ts";
import { isSupported } from "../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Manifest } from "../../../shared/oci/manifest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";

export type Part = {
  readonly kind: "manifest" | "blob";
  readonly digest: Digest;
  /** The size that the parent manifest declares. */
  readonly size: number;
  /** `awaited`: a manifest that has not replicated yet. A blob can be `linked` without being stored on this node. */
  readonly state: "linked" | "deleted" | "awaited";
};

type RepoContext = {
  readonly reader: MetadataReader;
  readonly repo: RepositoryName;
  readonly hasBlobRegisters: boolean;
};
type PartRef = Pick<Part, "digest" | "size">;

export async function directParts(
  scope: RepoContext,
  { manifest, absent }: { readonly manifest: Manifest | undefined; readonly absent: readonly Digest[] },
): Promise<readonly Part[]> {
  if (manifest === undefined) return [];
  const parts: Part[] = [];
  for (const ref of manifest.blobs) {
    parts.push((await asBlob(scope, ref)) ?? partOf(ref, "blob", "linked"));
  }
  for (const ref of manifest.children) {
    parts.push((await asManifest(scope, ref)) ?? partOf(ref, "manifest", "awaited"));
  }
  for (const ref of manifest.others) {
    parts.push((await asManifest(scope, ref)) ?? (await asBlob(scope, ref)) ?? partOf(ref, "blob", "linked"));
  }
  for (const ref of manifest.external.filter(isSupported)) {
    const part = (manifest.kind === "image" ? undefined : await asManifest(scope, ref)) ?? (await asBlob(scope, ref));
    // A deleted foreign layer does not break the image: clients download it from its URL.
    if (part !== undefined && (part.state === "linked" || ref.urls.length === 0)) parts.push(part);
  }
  return parts.filter(
    ({ kind, digest, state }) => !absent.includes(digest) || (kind === "manifest" && state === "linked"),
  );
}

/** Says why an image with this part cannot be pulled. */
export function describeUnserved({ kind, digest, state }: Part): string {
  return `its ${kind} ${digest} ${state === "deleted" ? "was deleted" : "has not arrived"}`;
}

/** Returns `undefined` if the repository never had it as a manifest. */
async function asManifest({ reader, repo }: RepoContext, ref: PartRef): Promise<Part | undefined> {
  const link = winnerOf(await reader.register({ kind: "manifest", repo, digest: ref.digest }))?.value;
  return link === undefined ? undefined : partOf(ref, "manifest", link.kind === "manifest" ? "linked" : "deleted");
}

/** Returns `undefined` if the blob has no register, which only a delete or an explicit link creates. */
async function asBlob({ reader, repo, hasBlobRegisters }: RepoContext, ref: PartRef): Promise<Part | undefined> {
  if (!hasBlobRegisters) return undefined;
  const { versions } = await reader.register({ kind: "blob", repo, digest: ref.digest });
  if (versions.length === 0) return undefined;
  return partOf(ref, "blob", (await reader.linksBlob(repo, ref.digest)) ? "linked" : "deleted");
}

function partOf({ digest, size }: PartRef, kind: Part["kind"], state: Part["state"]): Part {
  return { kind, digest, size, state };
}
