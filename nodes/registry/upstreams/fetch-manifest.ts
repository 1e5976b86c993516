/**
 * Gets one manifest from an upstream and checks it. A link opens the manifest's blobs to the repository's readers, and
 * anybody can publish a manifest that names the digest of a private layer. So the upstream has to confirm each blob,
 * also one that is unknown here: a region beyond a cut may have it.
 */

import { LRUCache } from "lru-cache";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { linkValue } from "../../../shared/crdt/sparse.ts";
import type { SupportedDescriptor } from "../../../shared/oci/descriptor.ts";
import { type Digest, hasDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { type Manifest, parseManifest } from "../../../shared/oci/manifest.ts";
import type { UpstreamRepository } from "../../../shared/policy/sections/upstreams.ts";
import { EMPTY_JSON } from "../../../shared/security/content-kind.ts";
import type { HolderPrefetch } from "../../cluster/transfer/upstream/holder-prefetch.ts";
import type { UpstreamAccess } from "../../cluster/upstreams/upstream-access.ts";
import type { UpstreamManifest } from "../../ports/upstreams.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { BlobProofs } from "./blob-proofs.ts";
import { keyOf } from "./shared-calls.ts";
import type { Fetched } from "./store-manifest.ts";

const CONFIRMATIONS_AT_ONCE = 16;
const UNCONFIRMED_BYTES_MAX = 4 * 1024 * 1024;

export type FetchDeps = {
  readonly metadata: Pick<Metadata, "reader">;
  readonly upstreamAccess: UpstreamAccess;
  readonly holderPrefetch: Pick<HolderPrefetch, "start">;
  readonly proofs: Pick<BlobProofs, "expect">;
  /** Manifests whose blobs the upstream has yet to confirm. Each retry would otherwise spend a metered GET. */
  readonly unconfirmed: LRUCache<string, UpstreamManifest>;
};

export function createUnconfirmed(): FetchDeps["unconfirmed"] {
  return new LRUCache({ maxSize: UNCONFIRMED_BYTES_MAX, sizeCalculation: ({ bytes }) => bytes.length });
}

/** Takes what the repository has from there, but nothing from another repository. @throws {UpstreamError} */
export async function fetchManifest(
  deps: FetchDeps,
  from: UpstreamRepository,
  digest: Digest,
  signal: AbortSignal,
): Promise<Fetched | undefined> {
  const { metadata, upstreamAccess } = deps;
  const held = await metadata.reader.manifest(from.repo, digest);
  if (held !== undefined) {
    const absent = await metadata.reader.absentParts(from.repo, digest);
    return { ...held, manifest: parseManifest(held.bytes, held.mediaType), absent };
  }

  const key = keyOf(from, digest);
  const sent = deps.unconfirmed.get(key) ?? (await upstreamAccess.manifest(from, { kind: "digest", digest }, signal));
  if (sent === undefined) return undefined;
  const { bytes, mediaType } = sent;
  const unusable = (why: string): UpstreamError => {
    const error = new UpstreamError("invalid", `its manifest ${digest} cannot be used: ${why}`);
    upstreamAccess.noteError(from, error);
    return error;
  };
  if (!hasDigest(bytes, digest)) throw unusable("the bytes have another digest");
  const manifest = parseSent(bytes, mediaType, unusable);

  deps.unconfirmed.set(key, sent);
  const blobs = manifest.blobs.map((blob) => blob.digest);
  deps.holderPrefetch.start(from.repo, blobs, signal);
  const lacking = await unconfirmed(deps, from, [...manifest.blobs, ...manifest.others], signal);
  if (manifest.kind === "image" && lacking.length > 0) {
    throw unusable(`the upstream has no blob ${lacking[0]} of the size that it names`);
  }
  deps.unconfirmed.delete(key);
  return { digest, bytes, manifest, absent: [...childrenOf(manifest), ...lacking] };
}

/** A refusal would blame the client for what the upstream has sent. */
function parseSent(bytes: Uint8Array, mediaType: string, unusable: (why: string) => Error): Manifest {
  try {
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

/** A blob that is larger than the manifest says would pass the quota. */
async function unconfirmed(
  { metadata, upstreamAccess, proofs }: FetchDeps,
  from: UpstreamRepository,
  blobs: readonly SupportedDescriptor[],
  signal: AbortSignal,
): Promise<readonly Digest[]> {
  const isConfirmed = async ({ digest, size }: SupportedDescriptor): Promise<boolean> => {
    if (digest === EMPTY_JSON || (await metadata.reader.linksBlob(from.repo, digest))) return true;
    const realSize = await upstreamAccess.blobSize(from, digest, signal);
    if (realSize === undefined || realSize > size) return false;
    await proofs.expect(from, { digest, size: realSize });
    return true;
  };
  const lacking = new Set(blobs.map(({ digest }) => digest));
  await forEachConcurrently(blobs, CONFIRMATIONS_AT_ONCE, async (blob) => {
    if (await isConfirmed(blob)) lacking.delete(blob.digest);
  });
  return [...lacking];
}
