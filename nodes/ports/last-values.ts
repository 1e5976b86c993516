/**
 * Peer query for the pre-delete values of manifests and tags. A node that caught up after a delete has only tombstones.
 */
import type { Hlc } from "../../shared/crdt/hlc.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { RepositoryName, Tag } from "../../shared/oci/reference.ts";

export type LastValuesQuery = {
  readonly repo: RepositoryName;
  readonly digests: readonly Digest[];
  readonly tags: readonly Tag[];
};

/** A deleted manifest's last link. `absent` are the parts that a sparse manifest was pushed without. */
export type LastLink = {
  readonly digest: Digest;
  readonly mediaType: string;
  readonly absent: readonly Digest[];
  readonly pushed: Hlc;
};

/** A deleted tag's last target, with the times of its write, original push (earlier after an undelete) and delete. */
export type LastTarget = {
  readonly tag: Tag;
  readonly digest: Digest;
  readonly written: Hlc;
  readonly pushed: Hlc;
  readonly removed: Hlc;
};

/** Omits names that the callee does not know. */
export type LastValues = { readonly links: readonly LastLink[]; readonly targets: readonly LastTarget[] };
