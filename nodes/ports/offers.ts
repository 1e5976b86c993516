/** Announces the blobs of a push to peers before its manifest arrives, so they can copy early. Since protocol 3. */
import type { NodeId } from "../../shared/cluster/identity.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { RepositoryName } from "../../shared/oci/reference.ts";

/** Sequence number of an offered upload. The session's ID is not sent, because it grants write access. */
export type UploadNumber = number;

/** A large upload that is still arriving, which the callee may stream with `readUpload`. */
export type UploadOffer = { readonly kind: "upload"; readonly repo: RepositoryName; readonly upload: UploadNumber };

/** A blob that is durable at the caller. */
export type StoredBlobOffer = {
  readonly kind: "blob";
  readonly repo: RepositoryName;
  readonly digest: Digest;
  readonly size: number;
  /** The content of a very small blob, inline and not verified. */
  readonly bytes?: Uint8Array | undefined;
  /** The upload that became the blob, and the node of the callee's region that streamed it, if one did. */
  readonly streamed?: { readonly upload: UploadNumber; readonly by: NodeId } | undefined;
};

export type Offer = UploadOffer | StoredBlobOffer;
