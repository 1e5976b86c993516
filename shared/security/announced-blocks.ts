/** The last `image.blocked` event of each image. It replicates, so that one node announces a block, and only once. */
import { type Static, Type } from "typebox";
import { defineCollection } from "../crdt/document.ts";

const BlockSchema = Type.Object({
  repository: Type.String(),
  digest: Type.String(),
  status: Type.Enum(["grace", "blocked"]),
  reason: Type.String(),
  findings: Type.Array(Type.String()),
  tags: Type.Array(Type.String()),
  pusher: Type.Optional(Type.String()),
  deadline: Type.Optional(Type.String()),
});
export type AnnouncedBlock = Static<typeof BlockSchema>;

/** Named `REPOSITORY@DIGEST`. No gate reads it. */
export const ANNOUNCED_BLOCKS = defineCollection("blocks", BlockSchema);
