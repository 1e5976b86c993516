/**
 * The mark phase of collection: finds every digest that a live (not deleted) manifest needs. Reads both the manifests
 * and the index rows that are derived from them, because the index lacks foreign layers and unknown formats, and one
 * lost row must not cost a layer.
 */
import { winnerOf } from "../../../shared/crdt/register.ts";
import { absentPartsOf } from "../../../shared/crdt/sparse.ts";
import { bufferOf } from "../../../shared/encoding/bytes.ts";
import { type Digest, isDigest } from "../../../shared/oci/digest.ts";
import { readManifest } from "../../../shared/oci/manifest.ts";
import { isManifestMediaType } from "../../../shared/oci/media-types.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { TableScan } from "../rows/table-scan.ts";
import type { View } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { type ContentRow, decodeContent, registerIn } from "../schema/rows.ts";
import { FingerprintSet } from "./fingerprint-set.ts";

const ANY_DIGEST = /sha256:[0-9a-f]{64}|sha512:[0-9a-f]{128}/g;

/** The scope for digests in a manifest of an unknown type. No index names their repository, so all their links stay. */
export const ANY_REPOSITORY = "*";

export type References = {
  /** Every needed digest. With a repository as the scope: the digests that manifests of that repository reference. */
  readonly needed: FingerprintSet;
  /** Manifests that some repository has. */
  readonly live: FingerprintSet;
  /** Blobs that only a blob register links, as after a mount from another node. Such a link does not keep a blob. */
  readonly selfLinked: readonly Digest[];
};

/** A deleted index among `purging` does not keep its children: the caller removes them together. */
export async function findReferences(tableScan: TableScan, purging?: ReadonlySet<Digest>): Promise<References> {
  const live = new FingerprintSet();
  const needed = new FingerprintSet();
  const selfLinked = new Set<Digest>();

  await eachLiveManifest(tableScan, (repo, digest, absent) => {
    // Keeps the link of a part that was uploaded after its sparse manifest.
    for (const part of absent) needed.add(part, repo);
    live.add(digest);
    needed.add(digest);
  });
  await tableScan.each(keys.CONTENTS.all, ({ key, value }) => {
    const digest = keys.digestPart(key, 0);
    if (!live.has(digest) && purging?.has(digest) === true) return;
    const content = decodeContent(value);
    for (const named of referencedBy(content, live.has(digest))) {
      needed.add(named);
      if (!isManifestMediaType(content.mediaType)) needed.add(named, ANY_REPOSITORY);
    }
  });
  await tableScan.each(keys.REFERENCES.all, ({ key }) => {
    const [named = "", repo, manifest] = keys.partsOf(key);
    if (!isDigest(named)) return;
    needed.add(named, repo);
    if (named !== manifest) needed.add(named);
    else if (!needed.has(named)) selfLinked.add(named);
  });
  return { needed, live, selfLinked: [...selfLinked] };
}

export async function eachLiveManifest(
  tableScan: TableScan,
  visit: (repo: RepositoryName, digest: Digest, absent: readonly Digest[]) => void,
): Promise<void> {
  await tableScan.each(keys.MANIFESTS.all, ({ key, value }) => {
    const name = { kind: "manifest", repo: keys.repositoryPart(key, 0), digest: keys.digestPart(key, 1) } as const;
    const link = registerIn(name, value);
    if (winnerOf(link)?.value.kind === "manifest") visit(name.repo, name.digest, absentPartsOf(link));
  });
}

/** Returns a live manifest whose bytes, or a child's, have not arrived. Such a manifest could reference any blob. */
export async function findIncomplete(view: View): Promise<Digest | undefined> {
  for await (const { key } of view.rows(keys.WAITERS.all)) {
    if (keys.waiterOf(key).kind === "repository") return keys.digestPart(key, 0);
  }
  return undefined;
}

/** Returns the digests that a stored manifest keeps from collection. A deleted manifest keeps only its children. */
export function referencedBy(content: ContentRow, isLive: boolean): readonly Digest[] {
  return digestsIn(content, isLive).filter(isDigest);
}

function digestsIn({ bytes, mediaType }: ContentRow, isLive: boolean): readonly string[] {
  const manifest = readManifest(bytes, mediaType);
  // A stored index is never checked for completeness again, so its children's bytes must stay until its own are gone.
  if (!isLive) return manifest?.children.map(({ digest }) => digest) ?? [];
  if (manifest === undefined || manifest.kind === "opaque") {
    return bufferOf(bytes).toString("latin1").match(ANY_DIGEST) ?? [];
  }
  return [...manifest.blobs, ...manifest.children, ...manifest.others, ...manifest.external].map(
    ({ digest }) => digest,
  );
}
