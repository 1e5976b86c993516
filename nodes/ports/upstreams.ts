import type { JsonObject } from "../../shared/encoding/json.ts";
import type { ByteSpan } from "../../shared/oci/byte-range.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { Reference, RepositoryName, Tag } from "../../shared/oci/reference.ts";
import type { MeridianApi } from "./meridian-api.ts";
import type { UpstreamRoot, UpstreamSource } from "./upstream-source.ts";

/** A manifest whose `bytes` were verified against `digest`, and against the requested digest if any. */
export type UpstreamManifest = { readonly digest: Digest; readonly mediaType: string; readonly bytes: Uint8Array };

export type UpstreamBlobRead = { readonly digest: Digest; readonly size: number; readonly offset: number };

export type UpstreamRangeRead = Omit<UpstreamBlobRead, "offset"> & {
  readonly span: ByteSpan;
  /** Reads with the same number are pipelined on one connection. Aborting one may break the others. */
  readonly connection?: number;
};

export type RateLimit = { readonly limit: number | undefined; readonly remaining: number };

/**
 * Client for upstream registries. A result of `undefined` means "not found"; any other failure throws
 * `UpstreamError`. Rate-limited calls fail instead of waiting.
 */
export type Upstreams = {
  /** Resolves a reference by HEAD, which does not count against rate limits. */
  readonly resolve: (source: UpstreamSource, reference: Reference, signal: AbortSignal) => Promise<Digest | undefined>;
  readonly manifest: (
    source: UpstreamSource,
    reference: Reference,
    signal: AbortSignal,
  ) => Promise<UpstreamManifest | undefined>;
  readonly blobSize: (source: UpstreamSource, digest: Digest, signal: AbortSignal) => Promise<number | undefined>;
  /** The bytes are not verified. An absent blob is an error of the kind `missing`. */
  readonly readBlob: (source: UpstreamSource, read: UpstreamBlobRead, signal: AbortSignal) => AsyncIterable<Uint8Array>;
  /** Lists the tags of all pages. `onProgress` is called whenever part of the list arrives. */
  readonly tags: (
    source: UpstreamSource,
    signal: AbortSignal,
    onProgress?: () => void,
  ) => Promise<readonly Tag[] | undefined>;
  /** Descriptors, from the referrers API or else from the fallback tag. */
  readonly referrers: (source: UpstreamSource, subject: Digest, signal: AbortSignal) => Promise<readonly JsonObject[]>;
  /** The repositories that the credentials may list. */
  readonly catalog: (root: UpstreamRoot, signal: AbortSignal) => Promise<readonly RepositoryName[] | undefined>;
  /** Whether the upstream runs Meridian, known after its first response. Required for `readRange` and `meridianApi`. */
  readonly isMeridian: (url: string) => boolean;
  /**
   * Reads a byte range in one request, without resuming. Fails as `missing` unless the responding node stores the blob,
   * and as `invalid` if it returns a different range.
   */
  readonly readRange: (
    source: UpstreamSource,
    read: UpstreamRangeRead,
    signal: AbortSignal,
  ) => AsyncIterable<Uint8Array>;
  /** Shares this client's connections and tokens. */
  readonly meridianApi: MeridianApi;
  /** The rate limit that the registry last reported. With `repo`: `undefined` if that repository has none. */
  readonly rateLimit: (url: string, repo?: RepositoryName) => RateLimit | undefined;
  /**
   * Returns the name of the `upstreamAuthFile` entry or credential helper last used, if any. Safe to log.
   */
  readonly loginFor: (source: UpstreamSource) => string | undefined;
};
