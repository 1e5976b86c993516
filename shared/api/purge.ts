/** `gc purge` in the management API. */
import { type Static, Type } from "typebox";
import { count } from "./fields.ts";

export const PURGE_LISTED_MAX = 1_000;

export const PurgeRequestSchema = Type.Object(
  {
    image: Type.Optional(Type.String({ description: "NAME@DIGEST of a deleted manifest, or of an unused upload." })),
    trash: Type.Optional(Type.Boolean({ description: "In place of `image`: all that is deleted." })),
  },
  { additionalProperties: false },
);
export type PurgeRequestJson = Static<typeof PurgeRequestSchema>;

export const PurgeResultSchema = Type.Object({
  complete: Type.Boolean({ description: "Whether every member has confirmed that all but `kept` is gone." }),
  problems: Type.Array(Type.String(), { description: "Why it is not complete." }),
  purged: Type.Array(Type.String(), {
    description: `Up to ${PURGE_LISTED_MAX} blobs and manifests that no member stores any more.`,
  }),
  deleted: Type.Array(Type.String(), { description: "Children and attachments that were deleted with the image." }),
  kept: Type.Array(
    Type.Object({
      digest: Type.String(),
      keptBy: Type.Array(Type.String(), { description: "Some of the images, tags or pins that keep it." }),
    }),
    { description: `Up to ${PURGE_LISTED_MAX} blobs and manifests that stay.` },
  ),
  nodes: Type.Array(
    Type.Object({ node: Type.String(), count: count("Blobs and manifests removed."), bytes: count("Their size.") }),
  ),
});
export type PurgeResult = Static<typeof PurgeResultSchema>;
