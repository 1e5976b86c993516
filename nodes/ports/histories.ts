/** What a node copies from its peers after it has skipped ops: all that it would have kept of the replaced ones. */
import type { HistoryGaps } from "../../shared/crdt/history-gaps.ts";
import type { VersionVector } from "../../shared/crdt/version-vector.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { RepositoryName, Tag, TagName } from "../../shared/oci/reference.ts";

/** The callee's histories have every move among the ops of `applied`, except for `gaps`. */
export type HistoryCoverage = { readonly applied: VersionVector; readonly gaps: HistoryGaps };

export type HistoriesQuestion = {
  /** The ops whose moves the caller may lack. */
  readonly skipped: VersionVector;
  /** `next` of the page before; empty for the first. */
  readonly from: Uint8Array;
};

type ManifestName = { readonly repo: RepositoryName; readonly digest: Digest };

export type HistoriesPage = {
  /** Whole histories, as encoded moves, oldest first. */
  readonly tags: readonly (TagName & { readonly moves: readonly Uint8Array[] })[];
  /** The last links of deleted manifests, as encoded registers. */
  readonly lastLinks: readonly (ManifestName & { readonly link: Uint8Array })[];
  /** Tags that manifests have had, and that no history shows any more. */
  readonly formerTags: readonly (ManifestName & { readonly tag: Tag })[];
  /** Unix times, of manifests that were written again. */
  readonly firstPushes: readonly (ManifestName & { readonly atMs: number })[];
  /** Empty on the last page. */
  readonly next: Uint8Array;
};
