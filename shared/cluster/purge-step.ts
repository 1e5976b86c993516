/** What nodes ask of each other during a purge. `PurgeRequest` in blobs.proto describes the steps. */
import type { Digest } from "../oci/digest.ts";
import type { RepositoryName } from "../oci/reference.ts";

export type PurgeTarget = "trash" | { readonly repo: RepositoryName; readonly digest: Digest };

export const DIGEST_STEPS = [
  "list-pinned",
  "notice",
  "remove-blobs",
  "remove-manifests",
  "check-blobs",
  "check-manifests",
] as const;

export type PurgeStep =
  | { readonly kind: "list"; readonly target: PurgeTarget }
  | { readonly kind: "remove-uploads" }
  | { readonly kind: (typeof DIGEST_STEPS)[number]; readonly digests: readonly Digest[] };

export type PurgeItem = {
  readonly digest: Digest;
  /** What its removal has freed. */
  readonly bytes: number;
  /** In a list: why it has to stay. */
  readonly keptBy: readonly string[];
};

export type PurgeAnswer = {
  readonly items: readonly PurgeItem[];
  /** In a list: whether more can go once these have. */
  readonly hasMore?: boolean;
  /** Why the step was not done. */
  readonly problem?: string | undefined;
};
