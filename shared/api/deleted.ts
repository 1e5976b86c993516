import { type Static, Type } from "typebox";
import { defineEndpoints } from "./endpoint.ts";
import {
  AUTHOR_FIELDS,
  count,
  flag,
  listOf,
  NEXT_PAGE,
  optionalList,
  optionalText,
  PageQuerySchema,
  strictObject,
  text,
  UNCONFIRMED,
} from "./fields.ts";

export const DeletedImagesSchema = Type.Object({
  name: text("Repository."),
  images: listOf(
    Type.Object({
      digest: Type.String(),
      tags: listOf(Type.String(), "Tags that an undelete would restore."),
      skippedTags: skippedTags(),
      earlierTags: optionalList(
        Type.String(),
        "Tags that were removed earlier. An undelete of one of them restores it.",
      ),
      exists: Type.Optional(flag("The image is not deleted; only tags of it are.")),
      subject: optionalText("The manifest that it signs or describes."),
      ...AUTHOR_FIELDS,
    }),
    "Most recently deleted first.",
  ),
  unreachable: optionalList(Type.String(), "Members that did not answer. Images that need their data are not listed."),
  mayUndelete: Type.Optional(flag("Whether the caller may restore an image by its digest at this node.")),
  mayUndeleteAll: Type.Optional(flag("Whether the caller may restore the whole repository at this node.")),
  next: NEXT_PAGE,
});
export type DeletedImagesJson = Static<typeof DeletedImagesSchema>;

export const UndeleteRequestSchema = strictObject({
  reference: optionalText("A tag or a digest; by default, the whole repository."),
  digest: optionalText("To undo the delete of the tag `reference`: its image then. No other image gets the tag."),
  tags: optionalList(Type.String(), "To undo the delete of the digest `reference`: its tags then. It gets no others."),
  last: optionalText("For a whole repository: `next` of the previous response."),
});

export const UndeletedSchema = Type.Object({
  name: text("Repository."),
  images: Type.Array(
    Type.Object({
      digest: Type.String(),
      tags: listOf(Type.String(), "Restored tags, including those of children and signatures."),
      skippedTags: skippedTags(),
      manifests: count("Number of restored manifests."),
      blobs: count("Number of explicitly deleted blobs that were restored."),
      warnings: Type.Array(Type.String()),
    }),
  ),
  failed: listOf(Type.Object({ digest: Type.String(), reason: Type.String() }), "Only for a whole repository."),
  unconfirmed: UNCONFIRMED,
  next: NEXT_PAGE,
});
export type UndeletedJson = Static<typeof UndeletedSchema>;

export const DeleteRepositoryQuerySchema = strictObject({
  dryRun: Type.Optional(Type.Literal("true", { description: "Only check and count." })),
  force: Type.Optional(Type.Literal("true", { description: "Delete even images that a list of images in use names." })),
});

export const RepositoryDeletedSchema = Type.Object({
  name: text("Repository."),
  manifests: count("Deleted manifests."),
  tags: count("Deleted tags."),
  kept: count("Manifests kept because their image was pushed during the delete."),
  isCache: Type.Optional(
    Type.Boolean({ description: "The repository caches an upstream, so pulls fetch its images again." }),
  ),
  unconfirmed: UNCONFIRMED,
});

function skippedTags() {
  return listOf(
    Type.Object({ tag: Type.String(), reason: Type.String() }),
    "Former tags of the image that are not restored.",
  );
}

export const DELETED_API = defineEndpoints("deleted", {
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
});
