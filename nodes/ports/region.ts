/** The messages by which several nodes act as one registry: see `cluster/region/`. */
import type { Dot } from "../../shared/crdt/version-vector.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { RepositoryName, Tag } from "../../shared/oci/reference.ts";

/** The caller's ops up to `head`, and the manifests among them, whose bytes may travel apart from their ops. */
export type Writes = {
  readonly head: Dot;
  readonly manifests: readonly { readonly repo: RepositoryName; readonly digest: Digest }[];
};

export type TagTarget = { readonly tag: Tag; readonly digest: Digest };

/** Immutable tags that the caller is about to create. */
export type Claim = { readonly repo: RepositoryName; readonly tags: readonly TagTarget[] };

export type ClaimFrame =
  /** A rival holds one of the tags. Repeated, so that the caller can tell a wait from a silent peer. */
  | { readonly kind: "waiting" }
  /** One of the tags exists with another digest. `changes` are its registers, as `lookup` returns them. */
  | { readonly kind: "exists"; readonly changes: readonly Uint8Array[] }
  /** The last frame. The caller holds the other tags until the stream ends. */
  | { readonly kind: "granted" };
