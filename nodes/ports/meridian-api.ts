import type { Block } from "../../shared/api/blocks.ts";
import type { EdgeReceipt, EdgeReport } from "../../shared/api/edges.ts";
import type { HubUpstream } from "../../shared/crdt/hub-upstreams.ts";
import type { ListedVersion } from "../../shared/crdt/listed-version.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { RepositoryName, Tag } from "../../shared/oci/reference.ts";
import type { UpstreamRoot, UpstreamSource } from "./upstream-source.ts";

export type ListedManifest = {
  readonly digest: Digest;
  readonly version: ListedVersion;
  readonly untagged?: boolean;
  readonly blocked?: Block;
  readonly undecided?: boolean;
};

/** The tags, manifests and referrers of a repository. */
export type UpstreamDigests = {
  readonly tags: readonly {
    readonly tag: Tag;
    readonly digest: Digest;
    readonly version?: ListedVersion | undefined;
  }[];
  readonly manifests?: readonly ListedManifest[] | undefined;
  readonly referrers: readonly { readonly subject: Digest; readonly digest: Digest; readonly artifactType?: string }[];
  /** Present if `manifests` has the verdicts of the upstream's gate. */
  readonly blocksHash?: string | undefined;
  /** See `shared/policy/listed-bans.ts`. The list counts only with `bansHash`. */
  readonly bans?: readonly { readonly hash: string }[] | undefined;
  readonly bansHash?: string | undefined;
};

/** `repositories` has the `blocksHash` of each repository in which a manifest does not pass the upstream's gate. */
export type UpstreamBlockSummary = {
  readonly periodMs: number;
  readonly hash: string;
  readonly bansHash?: string | undefined;
  readonly repositories: ReadonlyMap<string, string>;
};

/** `match` is a glob on repositories. With the `last` answer, the upstream need not repeat it. */
export type BlocksQuery = { readonly match: string; readonly last: UpstreamBlockSummary | undefined };

/** A change of a tag. A delete has no `to`. */
export type UpstreamMove = { readonly to: string | undefined; readonly atMs: number; readonly isCurrent: boolean };

/** `node` begins a stream, and names the node that sends it. `undefined` is a keepalive. */
export type UpstreamEvent = UpstreamChange | { readonly node: string } | undefined;

export type UpstreamChange = {
  readonly remote: RepositoryName;
  /** The digest of a deleted manifest. */
  readonly removed?: Digest;
};

/** `known` is a version at which the tag or manifest existed. */
export type TombstoneQuery = { readonly name: Tag | Digest; readonly known: ListedVersion | undefined };

/**
 * The version of the delete, if the answering node has recorded one; `known` if it has forgotten the delete; `lost` if
 * it once had `known`, and lacks it although nobody has deleted it.
 */
export type TombstoneAnswer = ListedVersion | "lost" | undefined;

/** The delta that turns `base` into `layer`. */
export type DeltaPair = { readonly layer: Digest; readonly base: Digest };

/** `digest` is that of the delta itself. See `shared/api/deltas.ts` for the states. */
export type DeltaStatus =
  | { readonly state: "pending" | "unsuitable" | "unavailable" }
  | { readonly state: "ready"; readonly digest: Digest; readonly size: number };

export type DeltaRead = DeltaPair & { readonly digest: Digest; readonly offset: number };

/**
 * Client for the management API of an upstream that runs Meridian, such as an edge's hub. A result of `undefined` means
 * "not found"; any other failure throws `UpstreamError`.
 */
export type MeridianApi = {
  /** Makes the hub compute the delta, without waiting for that. */
  readonly deltaStatus: (source: UpstreamSource, pair: DeltaPair, signal: AbortSignal) => Promise<DeltaStatus>;
  /** Reads to the end in one request, unverified. Fails as `missing` unless the responding node has that delta. */
  readonly readDelta: (source: UpstreamSource, read: DeltaRead, signal: AbortSignal) => AsyncIterable<Uint8Array>;
  readonly digests: (source: UpstreamSource, signal: AbortSignal) => Promise<UpstreamDigests | undefined>;
  readonly tombstone: (source: UpstreamSource, query: TombstoneQuery, signal: AbortSignal) => Promise<TombstoneAnswer>;
  /** The tag's changes as the answering node knows them, newest first; empty if it does not report them. */
  readonly history: (source: UpstreamSource, tag: Tag, signal: AbortSignal) => Promise<readonly UpstreamMove[]>;
  /** The registries that the upstream itself caches; `undefined` if it does not report them. */
  readonly upstreamsOf: (root: UpstreamRoot, signal: AbortSignal) => Promise<readonly HubUpstream[] | undefined>;
  /** `undefined` if the upstream does not report its blocks. */
  readonly blocks: (
    root: UpstreamRoot,
    query: BlocksQuery,
    signal: AbortSignal,
  ) => Promise<UpstreamBlockSummary | undefined>;
  /** Streams changes, starting `agoMs` ago. Ends when the credentials expire. */
  readonly changes: (root: UpstreamRoot, agoMs: number, signal: AbortSignal) => AsyncIterable<UpstreamEvent>;
  /** Sends an edge's report to its hub, a Meridian; `undefined` if the hub accepts no reports. */
  readonly report: (root: UpstreamRoot, report: EdgeReport, signal: AbortSignal) => Promise<EdgeReceipt | undefined>;
};
