import type { JsonObject } from "../../shared/encoding/json.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { Reference, RepositoryName, Tag } from "../../shared/oci/reference.ts";

/** A repository at another registry. `url` is an origin. */
export type UpstreamSource = { readonly url: string; readonly remote: RepositoryName };

/** `digest` is that of `bytes`, and is the one that was asked for. */
export type UpstreamManifest = { readonly digest: Digest; readonly mediaType: string; readonly bytes: Uint8Array };

export type UpstreamBlobRead = { readonly digest: Digest; readonly size: number; readonly offset: number };

export type RateLimit = { readonly limit: number | undefined; readonly remaining: number };

/**
 * Reads from other registries. `undefined` means that the registry answered that it has no such thing; any other failure
 * is an `UpstreamError`. No call waits for a rate limit to end.
 */
export type Upstreams = {
  /** By HEAD, which registries do not meter. */
  readonly resolve: (source: UpstreamSource, reference: Reference, signal: AbortSignal) => Promise<Digest | undefined>;
  readonly manifest: (
    source: UpstreamSource,
    reference: Reference,
    signal: AbortSignal,
  ) => Promise<UpstreamManifest | undefined>;
  readonly blobSize: (source: UpstreamSource, digest: Digest, signal: AbortSignal) => Promise<number | undefined>;
  /** The bytes are not verified. An absent blob is an error of the kind `missing`. */
  readonly readBlob: (source: UpstreamSource, read: UpstreamBlobRead, signal: AbortSignal) => AsyncIterable<Uint8Array>;
  /** All pages. */
  readonly tags: (source: UpstreamSource, signal: AbortSignal) => Promise<readonly Tag[] | undefined>;
  /** Descriptors, from the referrers API or else from the fallback tag. */
  readonly referrers: (source: UpstreamSource, subject: Digest, signal: AbortSignal) => Promise<readonly JsonObject[]>;
  /** As the registry last reported it. */
  readonly rateLimit: (url: string) => RateLimit | undefined;
  /** Names the entry or helper of `upstreamAuthFile` that the last call has used, if any. It is no secret. */
  readonly loginFor: (source: UpstreamSource) => string | undefined;
};
