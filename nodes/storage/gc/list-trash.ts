/**
 * Lists a batch of this node's garbage for `gc purge --trash`, whether in its grace period or in the trash. Two kinds
 * are listed as kept. A pinned blob that no deleted manifest references may belong to a push in progress, unless that
 * push is known to be abandoned. A deleted index whose children are still served is a purge's only way to find them.
 */
import { PURGE_LISTED_MAX } from "../../../shared/api/purge.ts";
import type { PurgeAnswer, PurgeItem } from "../../../shared/cluster/purge-step.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { readManifest } from "../../../shared/oci/manifest.ts";
import type { Blobs } from "../blobs/blobs.ts";
import { lastLink } from "../images/deletions.ts";
import { formatManifestName } from "../images/images.ts";
import { type ManifestName, RepositoryGraph } from "../images/repository-graph.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";
import type { TableScan } from "../rows/table-scan.ts";
import { FingerprintSet } from "./fingerprint-set.ts";
import { findReferences, referencedBy } from "./references.ts";
import { findServedChildren } from "./served-children.ts";
import { manifestNames, storedBlobs, storedManifests } from "./tables.ts";

/** The batch size keeps messages small, and transactions within the space that is reserved on a full disk. */
const BATCH_DIGESTS = 4_000;

type TrashDeps = Pick<Blobs, "pins" | "lost" | "orphaned"> & {
  readonly isAbandoned: (digest: Digest) => boolean;
  /** What is frozen for absent members is left out, since it may be more than a batch. */
  readonly isFrozen: (digest: Digest) => boolean;
};

/** Lists the garbage and up to `PURGE_LISTED_MAX` kept items. With `keptFilter`, only the kept items in that set. */
export async function listTrash(
  tableScan: TableScan,
  reader: MetadataReader,
  { pins, lost, orphaned, isAbandoned, isFrozen }: TrashDeps,
  keptFilter?: ReadonlySet<Digest>,
): Promise<PurgeAnswer> {
  const { needed, live } = await findReferences(tableScan);
  const isNeeded = (digest: Digest): boolean => needed.has(digest) || isFrozen(digest);
  const deletedParts = new FingerprintSet();
  // A removal that was interrupted has left bytes without a row.
  const batch = new Set((await reader.pendingRemovals()).filter((digest) => !isNeeded(digest)));
  const kept: PurgeItem[] = [];
  const keep = (digest: Digest, reason: string): void => {
    if (keptFilter?.has(digest) ?? kept.length < PURGE_LISTED_MAX) kept.push({ digest, bytes: 0, keptBy: [reason] });
  };
  const servedChildren = await findServedChildren(tableScan, reader, live);
  for (const [index, child] of servedChildren) {
    const command = `meridian gc purge ${formatManifestName({ ...child, digest: index })}`;
    keep(index, `its child ${formatManifestName(child)}, which is still served; ${command} removes both`);
  }
  const maybeNeverPushed = new Set<Digest>();
  let hasIndex = false;

  for await (const [digest, content] of storedManifests(tableScan)) {
    if (live.has(digest)) continue;
    const parts = referencedBy(content, true).filter((part) => !isNeeded(part));
    for (const part of parts) deletedParts.add(part);
    if (isNeeded(digest) || servedChildren.has(digest) || batch.size >= BATCH_DIGESTS) continue;
    batch.add(digest);
    maybeNeverPushed.delete(digest);
    // Include parts that only peers store: without the manifest, they would look like uploads in progress.
    for (const part of parts.filter((one) => !batch.has(one))) {
      batch.add(part);
      if (!lost.has(part) && !orphaned.has(part) && (await reader.blob(part)) === undefined) maybeNeverPushed.add(part);
    }
    hasIndex ||= referencedBy(content, false).some((child) => !live.has(child));
  }
  for await (const { digest } of storedBlobs(tableScan)) {
    if (isNeeded(digest)) continue;
    if (deletedParts.has(digest) || isAbandoned(digest) || (await pins.lastExpiry(digest)) <= pins.nowMs()) {
      if (batch.size < BATCH_DIGESTS) batch.add(digest);
    } else keep(digest, "a push that may be in progress");
  }
  if (keptFilter !== undefined) return { items: kept };
  const hasMore = hasIndex || batch.size >= BATCH_DIGESTS;
  // Leaves out the parts that a sparse manifest was pushed without: their purge would block a new push of it.
  for await (const name of manifestNames(tableScan)) {
    if (maybeNeverPushed.size === 0) break;
    if (!batch.has(name.digest)) continue;
    for (const part of await pushedParts(reader, name)) maybeNeverPushed.delete(part);
  }
  const items = [...batch.difference(maybeNeverPushed)].map((digest) => ({ digest, bytes: 0, keptBy: [] }));
  return { items: [...items, ...kept], hasMore };
}

async function pushedParts(reader: MetadataReader, name: ManifestName): Promise<readonly Digest[]> {
  const content = await reader.contentRow(name.digest);
  const manifest = content && readManifest(content.bytes, content.mediaType);
  const absent = (await lastLink(reader, name))?.absent ?? [];
  const parts = await new RepositoryGraph(reader.view, name.repo).directPartsOf({ manifest, absent });
  return parts.map(({ digest }) => digest);
}
