/** The images here that a Meridian upstream, such as an edge's hub, has blocked since they were copied. */
import { type Static, Type } from "typebox";
import { defineCollection } from "./document.ts";

const StoredBlockSchema = Type.Object({
  /** Not an enum, because the upstream may be newer than this node. */
  reason: Type.String(),
  why: Type.String(),
  /** The upstream that has decided. */
  url: Type.String(),
  /** The image is still served. The upstream has announced its block for this time. */
  graceEndsAt: Type.Optional(Type.String()),
  /** The upstream lacks the manifest, so the block comes from its list of bans, and ends with that entry. */
  isFromBanList: Type.Optional(Type.Boolean()),
});
export type StoredBlock = Static<typeof StoredBlockSchema>;

/** A document is named `REPOSITORY DIGEST`. */
export const UPSTREAM_BLOCKS = defineCollection("upstream-blocks", StoredBlockSchema);
