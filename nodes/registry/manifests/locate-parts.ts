/** Finds the parts of a pushed manifest that this node lacks, before the transaction that checks them. */

import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { INDEX_CHILDREN_BYTES_MAX } from "../../../shared/limits.ts";
import { isSupported } from "../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { retryUnanswered, type SilentMember, UnansweredError } from "../../cluster/membership/unanswered.ts";
import type { ProbeMiss } from "../../cluster/replication/probe-miss.ts";
import type { Timers } from "../../ports/timers.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import type { AskPeers } from "../consistency/ask-peers.ts";
import { blobsWithoutUrl, firstMissingPart, type IncomingManifest, type RemoteBlobs } from "./manifest-parts.ts";

export type LocatePartsDeps = {
  readonly metadata: Metadata;
  readonly blobs: Pick<Blobs, "confirm">;
  readonly askPeers: Pick<AskPeers, "near" | "everybody">;
  readonly probeMiss: Pick<ProbeMiss, "manifest">;
  readonly timers: Timers;
  readonly allowSparse: boolean;
};

/** Maximum number of an index's children fetched from peers concurrently. */
const PROBE_CONCURRENCY = 8;

/**
 * Asks the nearby peers once for everything that is not here, and the others only before the push would be refused.
 * While a part is missing and a member has not answered, it asks again: that member may have taken the upload.
 * @throws {RegistryError} `UNAVAILABLE` if the member stays silent; `MANIFEST_INVALID` for children that are too large.
 */
export async function locateParts(
  deps: LocatePartsDeps,
  pushed: IncomingManifest,
  signal: AbortSignal,
): Promise<RemoteBlobs> {
  const { metadata, askPeers, timers, allowSparse } = deps;
  const { repo } = pushed;
  await expectChildrenWithinLimit(metadata.reader, pushed);
  const { missing, external } = await partsNotHere(deps, pushed);
  if (missing.length + external.length === 0) return new Map();

  const atPeers = new Map(await askPeers.near(repo, [...missing, ...external], signal));
  const needed = [...missing, ...new Set(external).intersection(new Set(blobsWithoutUrl(pushed.manifest)))];
  const search = async (timeoutMs?: number): Promise<RemoteBlobs> => {
    const stillMissing = needed.filter((digest) => atPeers.get(digest)?.isLinked !== true);
    const { found, unanswered } = await askPeers.everybody(repo, stillMissing, signal, timeoutMs);
    for (const [digest, blob] of found) atPeers.set(digest, blob);

    const silent = [...unanswered, ...(await fetchChildren(deps, pushed, atPeers))];
    if (silent.length === 0) return atPeers;
    // Only neighbours are awaited for an optional part, or a partition between regions would stop valid pushes.
    const includesOptional = silent.some(({ region }) => region === metadata.self.region);
    const part = await firstMissingPart(metadata.reader, pushed, atPeers, { allowSparse, includesOptional });
    if (part === undefined) return atPeers;
    // A child may have been reported and then not sent, so the next attempt asks for it again.
    atPeers.delete(part);
    throw new UnansweredError(part, silent);
  };
  return await retryUnanswered(timers, search, signal);
}

async function partsNotHere(
  { metadata: { reader }, blobs }: LocatePartsDeps,
  { repo, manifest }: IncomingManifest,
): Promise<{ readonly missing: readonly Digest[]; readonly external: readonly Digest[] }> {
  // `confirm` drops blobs whose files are lost, so the push is refused while the client can still upload them.
  const named = [...manifest.blobs, ...manifest.others, ...manifest.external.filter(isSupported)];
  await blobs.confirm(named.map(({ digest }) => digest));
  const missing: Digest[] = [];
  for (const { digest } of manifest.blobs) {
    if (!(await reader.holdsBlob(repo, digest))) missing.push(digest);
  }
  for (const { digest } of [...manifest.children, ...manifest.others]) {
    if (!(await reader.holdsPart(repo, digest))) missing.push(digest);
  }
  const external: Digest[] = [];
  for (const { digest } of manifest.external.filter(isSupported)) {
    if (!(await reader.holdsBlob(repo, digest))) external.push(digest);
  }
  return { missing, external };
}

/**
 * Fetches the manifests that a peer has reported, because an index is served only with its children.
 * Returns the peers that did not answer for one that is still missing.
 */
async function fetchChildren(
  { metadata, probeMiss }: LocatePartsDeps,
  { repo, manifest }: IncomingManifest,
  atPeers: RemoteBlobs,
): Promise<readonly SilentMember[]> {
  const wanted = new Set<Digest>([...manifest.children, ...manifest.others].map(({ digest }) => digest)).intersection(
    atPeers,
  );
  const silent: SilentMember[] = [];
  await forEachConcurrently([...wanted], PROBE_CONCURRENCY, async (digest) => {
    if ((await metadata.reader.manifest(repo, digest)) !== undefined) return;
    silent.push(...(await probeMiss.manifest(repo, { kind: "digest", digest })).unanswered);
  });
  if (wanted.size > 0) await expectChildrenWithinLimit(metadata.reader, { repo, manifest });
  return silent;
}

/** Limits the total size of an index's children, by stored sizes. @throws {RegistryError} `MANIFEST_INVALID` */
async function expectChildrenWithinLimit(
  reader: MetadataReader,
  { repo, manifest }: Omit<IncomingManifest, "digest">,
): Promise<void> {
  let bytes = 0;
  for (const { digest } of [...manifest.children, ...manifest.others]) {
    bytes += (await reader.manifestLink(repo, digest))?.size ?? 0;
  }
  if (bytes <= INDEX_CHILDREN_BYTES_MAX) return;
  const message = "manifest invalid: the manifests that this index names are too large together";
  throw new RegistryError("MANIFEST_INVALID", { bytes, bytesMax: INDEX_CHILDREN_BYTES_MAX }, { message });
}
