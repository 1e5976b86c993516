/** The messages by which several nodes act as one registry: see `cluster/region/`. */
import type { NodeId } from "../../shared/cluster/identity.ts";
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

/** Asks for the right to write immutable tags with a timestamp from `fromMs` to `untilMs`, both inclusive. */
export type Reservation = Claim & {
  readonly fromMs: number;
  readonly untilMs: number;
  /** The caller's registers of the tags, which the callee stores first. */
  readonly changes: readonly Uint8Array[];
  /** Set by the node that answers for its region. The callee then answers for itself alone. */
  readonly isFromNeighbour: boolean;
};

/** The callee agrees if `rivalUntilMs` is 0 and there are no `changes`. */
export type ReservationAnswer = {
  /** The end of a reservation for another digest, if it reaches `fromMs`. */
  readonly rivalUntilMs: number;
  /** The callee's registers of the tags, if one has another digest that the caller does not know of. */
  readonly changes: readonly Uint8Array[];
  /** The nodes that have stored the reservation. */
  readonly storedBy: readonly NodeId[];
  /** Set if a node knows that the tags have these digests for good. The caller then needs no other answer. */
  readonly isConfirmed?: true;
};
