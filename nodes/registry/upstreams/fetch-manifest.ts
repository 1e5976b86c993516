/** Gets one manifest from an upstream and checks it. Its blobs are checked when they are downloaded. */
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { linkValue } from "../../../shared/crdt/sparse.ts";
import { type Digest, hasDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { checkFieldCount, type Manifest, parseManifest } from "../../../shared/oci/manifest.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { UpstreamRepository } from "../../../shared/policy/sections/upstreams.ts";
import type { HolderCache } from "../../cluster/transfer/holder-cache.ts";
import type { UpstreamAccess } from "../../cluster/upstreams/upstream-access.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { expectNotBanned } from "../security/gate/check-bans.ts";
import type { FetchedManifest } from "./store-manifest.ts";

const CONCURRENCY = 16;

export type FetchDeps = {
  readonly metadata: Pick<Metadata, "reader">;
  readonly policy: Pick<PolicyView, "current">;
  readonly upstreamAccess: UpstreamAccess;
  readonly holderCache: Pick<HolderCache, "prefetchNew">;
};

/** Uses this repository's cached copy if there is one, but never another repository's. @throws {UpstreamError} */
export async function fetchManifest(
  deps: FetchDeps,
  from: UpstreamRepository,
  digest: Digest,
  signal: AbortSignal,
): Promise<FetchedManifest | undefined> {
  const { metadata, upstreamAccess } = deps;
  // A banned digest costs no rate-limited request.
  expectNotBanned(deps.policy.current(), from.repo, { digest });
  const cached = await metadata.reader.manifest(from.repo, digest);
  if (cached !== undefined) {
    const absent = await metadata.reader.absentParts(from.repo, digest);
    return { ...cached, manifest: parseManifest(cached.bytes, cached.mediaType), absent };
  }

  const response = await upstreamAccess.manifest(from, { kind: "digest", digest }, signal);
  if (response === undefined) return undefined;
  const { bytes, mediaType } = response;
  const unusable = (why: string): UpstreamError => {
    const error = new UpstreamError("invalid", `its manifest ${digest} cannot be used: ${why}`);
    upstreamAccess.noteError(from, error);
    return error;
  };
  if (!hasDigest(bytes, digest)) throw unusable("the bytes have another digest");
  const manifest = parseUpstreamManifest(bytes, mediaType, unusable);

  const blobs = manifest.blobs.concat(manifest.others);
  deps.holderCache.prefetchNew(
    from.repo,
    blobs.map((blob) => blob.digest),
    signal,
  );
  const nonBlobs = await findNonBlobEntries(deps, from, manifest, signal);
  return { digest, bytes, manifest, absent: [...childrenOf(manifest), ...nonBlobs] };
}

/** Converts parse errors to upstream errors, because a 400 would blame the client. */
function parseUpstreamManifest(bytes: Uint8Array, mediaType: string, unusable: (why: string) => Error): Manifest {
  try {
    checkFieldCount(bytes);
    const manifest = parseManifest(bytes, mediaType === "" ? undefined : mediaType);
    // Any JSON passes as a manifest of an unknown type, even the error page of a proxy.
    if (manifest.kind === "opaque") throw unusable("it is neither an image nor an index");
    linkValue({ mediaType: manifest.mediaType, size: bytes.length }, childrenOf(manifest));
    return manifest;
  } catch (cause) {
    throw cause instanceof RegistryError ? unusable(cause.message) : cause;
  }
}

function childrenOf({ children }: Manifest): readonly Digest[] {
  return children.map(({ digest }) => digest);
}

/** Probes the index entries of unknown type (`others`) with a blob HEAD. One whose HEAD is refused counts as a blob. */
async function findNonBlobEntries(
  { upstreamAccess }: FetchDeps,
  from: UpstreamRepository,
  { others }: Manifest,
  signal: AbortSignal,
): Promise<readonly Digest[]> {
  const nonBlobs = new Set<Digest>();
  await forEachConcurrently(others, CONCURRENCY, async ({ digest }) => {
    try {
      if ((await upstreamAccess.blobSize(from, digest, signal)) === undefined) nonBlobs.add(digest);
    } catch (cause) {
      if (!(cause instanceof UpstreamError) || cause.kind === "unreachable" || cause.kind === "limited") throw cause;
    }
  });
  return others.map(({ digest }) => digest).filter((digest) => nonBlobs.has(digest));
}
