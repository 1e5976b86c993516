import type { EdgeReceipt, EdgeReport } from "../../shared/api/edges.ts";
import type { HubUpstream } from "../../shared/crdt/hub-upstreams.ts";
import type { ListedVersion } from "../../shared/crdt/listed-version.ts";
import type { JsonObject } from "../../shared/encoding/json.ts";
import type { ByteSpan } from "../../shared/oci/byte-range.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { Reference, RepositoryName, Tag } from "../../shared/oci/reference.ts";

/** A repository at another registry. `url` is the scheme, host and port; `repo` is the repository's name there. */
export type UpstreamSource = {
  readonly url: string;
  readonly remote: RepositoryName;
  /** Set for background syncs: a Meridian upstream counts no pull, and `referrers` skips the fallback tag. */
  readonly isFollowing?: boolean | undefined;
};

/** A registry, or one project of it. Repository names are returned without the project prefix. */
export type UpstreamRoot = { readonly url: string; readonly project: string };

export type ListedManifest = { readonly digest: Digest; readonly version: ListedVersion; readonly untagged?: boolean };

/** The tags, manifests and referrers of a repository. Releases up to 0.3.0 omit versions and `manifests`. */
export type UpstreamDigests = {
  readonly tags: readonly {
    readonly tag: Tag;
    readonly digest: Digest;
    readonly version?: ListedVersion | undefined;
  }[];
  readonly manifests?: readonly ListedManifest[] | undefined;
  /** Release 0.2.0 does not report these. */
  readonly referrers: readonly { readonly subject: Digest; readonly digest: Digest }[] | undefined;
};

/** A change of a tag. A delete has no `to`. */
export type UpstreamMove = { readonly to: string | undefined; readonly atMs: number; readonly isCurrent: boolean };

/** `node` begins a stream, and names the node that sends it. `undefined` is a keepalive. */
export type UpstreamEvent = UpstreamChange | { readonly node: string } | undefined;

export type UpstreamChange = {
  readonly remote: RepositoryName;
  /** The digest of a deleted manifest. */
  readonly removed?: Digest;
};

/** A manifest whose `bytes` were verified against `digest`, and against the requested digest if any. */
export type UpstreamManifest = { readonly digest: Digest; readonly mediaType: string; readonly bytes: Uint8Array };

export type UpstreamBlobRead = { readonly digest: Digest; readonly size: number; readonly offset: number };

export type UpstreamRangeRead = Omit<UpstreamBlobRead, "offset"> & {
  readonly span: ByteSpan;
  /** Reads with the same number are pipelined on one connection. Aborting one may break the others. */
  readonly connection?: number;
};

/** The delta that turns `base` into `layer`. */
export type DeltaPair = { readonly layer: Digest; readonly base: Digest };

/** `digest` is that of the delta itself. See `shared/api/deltas.ts` for the states. */
export type DeltaStatus =
  | { readonly state: "pending" | "unsuitable" | "unavailable" }
  | { readonly state: "ready"; readonly digest: Digest; readonly size: number };

export type DeltaRead = DeltaPair & { readonly digest: Digest; readonly offset: number };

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
  /** Whether the upstream runs Meridian, known after its first response. Required for `readRange` through `report`. */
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
  /** Makes the hub compute the delta, without waiting for that. An older hub's state is `unavailable`. */
  readonly deltaStatus: (source: UpstreamSource, pair: DeltaPair, signal: AbortSignal) => Promise<DeltaStatus>;
  /** Reads to the end in one request, unverified. Fails as `missing` unless the responding node has that delta. */
  readonly readDelta: (source: UpstreamSource, read: DeltaRead, signal: AbortSignal) => AsyncIterable<Uint8Array>;
  readonly digests: (source: UpstreamSource, signal: AbortSignal) => Promise<UpstreamDigests | undefined>;
  /** The version at which the tag or manifest was deleted, if the answering node has recorded one. */
  readonly tombstone: (
    source: UpstreamSource,
    name: Tag | Digest,
    signal: AbortSignal,
  ) => Promise<ListedVersion | undefined>;
  /** The tag's changes as the answering node knows them, newest first; empty if it does not report them. */
  readonly history: (source: UpstreamSource, tag: Tag, signal: AbortSignal) => Promise<readonly UpstreamMove[]>;
  /** The registries that the upstream itself caches; `undefined` if it does not report them. */
  readonly upstreamsOf: (root: UpstreamRoot, signal: AbortSignal) => Promise<readonly HubUpstream[] | undefined>;
  /** Streams changes, starting `agoMs` ago. Ends when the credentials expire. */
  readonly changes: (root: UpstreamRoot, agoMs: number, signal: AbortSignal) => AsyncIterable<UpstreamEvent>;
  /** Sends an edge's report to its hub, a Meridian; `undefined` if the hub accepts no reports. */
  readonly report: (root: UpstreamRoot, report: EdgeReport, signal: AbortSignal) => Promise<EdgeReceipt | undefined>;
  /** The rate limit that the registry last reported. With `repo`: `undefined` if that repository has none. */
  readonly rateLimit: (url: string, repo?: RepositoryName) => RateLimit | undefined;
  /**
   * Returns the name of the `upstreamAuthFile` entry or credential helper last used, if any. Safe to log.
   */
  readonly loginFor: (source: UpstreamSource) => string | undefined;
};
