import type { EdgeReceipt, EdgeReport } from "../../shared/api/edges.ts";
import type { HubUpstream } from "../../shared/crdt/hub-upstreams.ts";
import type { ListedVersion } from "../../shared/crdt/listed-version.ts";
import type { JsonObject } from "../../shared/encoding/json.ts";
import type { ByteSpan } from "../../shared/oci/byte-range.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { Reference, RepositoryName, Tag } from "../../shared/oci/reference.ts";

/** A repository at another registry. `url` is an origin. */
export type UpstreamSource = {
  readonly url: string;
  readonly remote: RepositoryName;
  /** No client waits: a Meridian is told that this is no pull, and `referrers` leaves the fallback tag to the caller. */
  readonly isFollowing?: boolean | undefined;
};

/** A registry, or one project of it. The names that calls with it return do not have the project. */
export type UpstreamRoot = { readonly url: string; readonly project: string };

export type ListedManifest = { readonly digest: Digest; readonly version: ListedVersion; readonly untagged?: boolean };

/** Releases up to 0.3.0 tell neither versions nor `manifests`. */
export type UpstreamDigests = {
  readonly tags: readonly {
    readonly tag: Tag;
    readonly digest: Digest;
    readonly version?: ListedVersion | undefined;
  }[];
  readonly manifests?: readonly ListedManifest[] | undefined;
  /** Release 0.2.0 does not tell. */
  readonly referrers: readonly { readonly subject: Digest; readonly digest: Digest }[] | undefined;
};

/** A delete has no `to`. */
export type UpstreamMove = { readonly to: string | undefined; readonly atMs: number; readonly isCurrent: boolean };

/** `node` begins a stream, and names the node that sends it. `undefined` is a sign of life. */
export type UpstreamEvent = UpstreamChange | { readonly node: string } | undefined;

export type UpstreamChange = {
  readonly remote: RepositoryName;
  /** A manifest. */
  readonly removed?: Digest;
};

/** `digest` is that of `bytes`, and is the one that was asked for. */
export type UpstreamManifest = { readonly digest: Digest; readonly mediaType: string; readonly bytes: Uint8Array };

export type UpstreamBlobRead = { readonly digest: Digest; readonly size: number; readonly offset: number };

export type UpstreamRangeRead = Omit<UpstreamBlobRead, "offset"> & {
  readonly span: ByteSpan;
  /** Reads with the same number are answered in turn on one connection. Aborting one may break the others. */
  readonly connection?: number;
};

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
  /** All pages. `onProgress` is called whenever a part of them arrives. */
  readonly tags: (
    source: UpstreamSource,
    signal: AbortSignal,
    onProgress?: () => void,
  ) => Promise<readonly Tag[] | undefined>;
  /** Descriptors, from the referrers API or else from the fallback tag. */
  readonly referrers: (source: UpstreamSource, subject: Digest, signal: AbortSignal) => Promise<readonly JsonObject[]>;
  /** The repositories that the login may see. */
  readonly catalog: (root: UpstreamRoot, signal: AbortSignal) => Promise<readonly RepositoryName[] | undefined>;
  /** Known after its first answer. Only a Meridian is asked the calls from `readRange` to `report`. */
  readonly isMeridian: (url: string) => boolean;
  /**
   * One request, which is not resumed. Fails as `missing` unless the node that answers stores the blob, and as `invalid`
   * when the answer is not that range.
   */
  readonly readRange: (
    source: UpstreamSource,
    read: UpstreamRangeRead,
    signal: AbortSignal,
  ) => AsyncIterable<Uint8Array>;
  readonly digests: (source: UpstreamSource, signal: AbortSignal) => Promise<UpstreamDigests | undefined>;
  /** The version of its delete, if the answering node has recorded one. */
  readonly tombstone: (
    source: UpstreamSource,
    name: Tag | Digest,
    signal: AbortSignal,
  ) => Promise<ListedVersion | undefined>;
  /** The moves of the tag that the answering node knows, newest first; none if it does not tell. */
  readonly history: (source: UpstreamSource, tag: Tag, signal: AbortSignal) => Promise<readonly UpstreamMove[]>;
  /** The registries that it caches; `undefined` if it does not tell. */
  readonly upstreamsOf: (root: UpstreamRoot, signal: AbortSignal) => Promise<readonly HubUpstream[] | undefined>;
  /** Begins `agoMs` ago, and ends with the login. */
  readonly changes: (root: UpstreamRoot, agoMs: number, signal: AbortSignal) => AsyncIterable<UpstreamEvent>;
  /** Sends an edge's report to its hub, a Meridian; `undefined` if that takes none. */
  readonly report: (root: UpstreamRoot, report: EdgeReport, signal: AbortSignal) => Promise<EdgeReceipt | undefined>;
  /** As the registry last reported it. With `remote`: nothing if that repository has no limit. */
  readonly rateLimit: (url: string, remote?: RepositoryName) => RateLimit | undefined;
  /** Names the entry or helper of `upstreamAuthFile` that the last call has used, if any. It is no secret. */
  readonly loginFor: (source: UpstreamSource) => string | undefined;
};
