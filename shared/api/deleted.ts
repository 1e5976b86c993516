import { type Static, Type } from "typebox";
import {
  AUTHOR_FIELDS,
  count,
  listOf,
  NEXT_PAGE,
  optionalText,
  PageQuerySchema,
  strictObject,
  text,
} from "./fields.ts";

export const DeletedImagesSchema = Type.Object({
  name: text("Repository."),
  images: listOf(
    Type.Object({
      digest: Type.String(),
      tags: listOf(Type.String(), "Those that would come back."),
      skippedTags: skippedTags(),
      subject: optionalText("The manifest that it signs or describes."),
      ...AUTHOR_FIELDS,
    }),
    "The latest delete first.",
  ),
  next: NEXT_PAGE,
});
export type DeletedImagesJson = Static<typeof DeletedImagesSchema>;

export const UndeleteRequestSchema = strictObject({
  reference: optionalText("A tag or a digest; by default, the whole repository."),
  last: optionalText("For a whole repository: `next` of the last answer."),
});

export const UndeletedSchema = Type.Object({
  name: text("Repository."),
  images: Type.Array(
    Type.Object({
      digest: Type.String(),
      tags: listOf(Type.String(), "Those that came back, also of children and signatures."),
      skippedTags: skippedTags(),
      manifests: count("Deleted manifests that came back."),
      blobs: count("Blobs that were deleted themselves, and came back."),
      warnings: Type.Array(Type.String()),
    }),
  ),
  failed: listOf(Type.Object({ digest: Type.String(), reason: Type.String() }), "Only for a whole repository."),
  next: NEXT_PAGE,
});
export type UndeletedJson = Static<typeof UndeletedSchema>;

export const DeleteRepositoryQuerySchema = strictObject({
  dryRun: Type.Optional(Type.Literal("true", { description: "Only check and count." })),
});

export const RepositoryDeletedSchema = Type.Object({
  name: text("Repository."),
  manifests: count("Deleted manifests."),
  tags: count("Deleted tags."),
  kept: count("Manifests that stay, because their image was pushed meanwhile."),
});

function skippedTags() {
  return listOf(
    Type.Object({ tag: Type.String(), reason: Type.String() }),
    "Tags that the image had, and does not get back.",
  );
}

export const DELETED_API = {
  list: { method: "GET", path: "/repositories/<name>/deleted", query: PageQuerySchema, response: DeletedImagesSchema },
  undelete: {
    method: "POST",
    path: "/repositories/<name>/undelete",
    body: UndeleteRequestSchema,
    response: UndeletedSchema,
  },
  deleteRepository: {
    method: "DELETE",
    path: "/repositories/<name>/images",
    query: DeleteRepositoryQuerySchema,
    response: RepositoryDeletedSchema,
  },
} as const;
