/** Announces the blobs of a push to peers before its manifest arrives, so they can copy early. */
import type { NodeId } from "../../shared/cluster/identity.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { RepositoryName } from "../../shared/oci/reference.ts";

/** Sequence number of an offered upload. The session's ID is not sent, because it grants write access. */
export type UploadNumber = number;

/** A large upload that is still arriving, which the callee may stream with `readUpload`. */
export type UploadOffer = {
  readonly kind: "upload";
  readonly repo: RepositoryName;
  readonly upload: UploadNumber;
  /** A write concern may wait for the copy, so the callee is to call `reportUpload`. */
  readonly isPaced: boolean;
};

/** How far a node has copied a paced upload. `isStoring` says that it has yet to move the copy to a bucket. */
export type StreamerReport = {
  readonly upload: UploadNumber;
  readonly receivedBytes: number;
  readonly isStoring: boolean;
  /** Grows while the bucket takes the copy, and may exceed its size. */
  readonly storingProgressBytes: number;
};

export type UploadProgress = {
  /** The bytes that have arrived from the client. */
  readonly size: number;
  /** Whether the caller's copy has client priority. */
  readonly isUrgent: boolean;
  /** What the upload is to become, once the client has said so. Not verified, unless `isCommitted`. */
  readonly expected: { readonly digest: Digest; readonly size: number } | undefined;
  readonly isCommitted: boolean;
};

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
