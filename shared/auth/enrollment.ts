/** The replicated documents for enrolling new nodes. They hold no secret. Times are in ms since 1970. */
import { type Static, Type } from "typebox";
import { defineCollection } from "../crdt/document.ts";

const INVITATION = Type.Object({
  /** A key that is certified for the node's name after this time voids the invitation. */
  createdMs: Type.Number(),
  expiresMs: Type.Number(),
  /** The invitation ends with this account's permissions, or when the token signing key of this ID is rotated. */
  author: Type.String(),
  signingKeyId: Type.String(),
  withCaKey: Type.Boolean(),
  replace: Type.Boolean(),
  /** Whether the name was evicted when it was invited, and has yet to be readmitted. */
  readmits: Type.Boolean(),
  /** Whether a replacement leaves the signing key alone: its author said so, or it has rotated the key already. */
  keepKey: Type.Optional(Type.Boolean()),
  /** Fingerprint of the key that redeemed it. */
  usedBy: Type.Optional(Type.String()),
});
export type Invitation = Static<typeof INVITATION>;

/** Keyed by the hash of the whole token, which therefore authenticates the token's node, region and host. */
export const INVITATIONS = defineCollection("auth/invitations", INVITATION);

/** When a key was first certified for a node. Keyed by `NODE FINGERPRINT`. */
export const MEMBER_KEYS = defineCollection("auth/member-keys", Type.Object({ sinceMs: Type.Number() }));
