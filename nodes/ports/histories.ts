/** The tag histories that a node copies from peers after a catch-up that skipped overwritten ops. */
import type { HistoryGaps } from "../../shared/crdt/history-gaps.ts";
import type { VersionVector } from "../../shared/crdt/version-vector.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { RepositoryName, Tag, TagName } from "../../shared/oci/reference.ts";

/** The callee's histories have every tag change among the ops of `applied`, except for `gaps`. */
export type HistoryCoverage = { readonly applied: VersionVector; readonly gaps: HistoryGaps };

export type HistoriesQuery = {
  /** The ops whose tag changes may be missing at the caller. */
  readonly skipped: VersionVector;
  /** The pagination cursor: `next` of the previous page, or empty for the first page. */
  readonly from: Uint8Array;
};

type ManifestName = { readonly repo: RepositoryName; readonly digest: Digest };

export type HistoriesPage = {
  /** Complete histories, as encoded tag changes, oldest first. */
  readonly tags: readonly (TagName & { readonly moves: readonly Uint8Array[] })[];
  /** For each deleted manifest, its repository link before the delete, as an encoded register. */
  readonly lastLinks: readonly (ManifestName & { readonly link: Uint8Array })[];
  /** Tags that once pointed to a manifest, where no tag history still records it. */
  readonly formerTags: readonly (ManifestName & { readonly tag: Tag })[];
  /** Unix time of the first push, for manifests that were pushed again. */
  readonly firstPushes: readonly (ManifestName & { readonly atMs: number })[];
  /** The cursor of the next page; empty on the last page. */
  readonly next: Uint8Array;
};
