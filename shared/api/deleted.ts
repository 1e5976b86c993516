import { type Static, Type } from "typebox";
import { AUTHOR_FIELDS, CLOSED, count, NEXT_PAGE, PageQuerySchema } from "./fields.ts";

export const DeletedImagesSchema = Type.Object({
  name: Type.String({ description: "Repository." }),
  images: Type.Array(
    Type.Object({
      digest: Type.String(),
      tags: Type.Array(Type.String(), { description: "Those that would come back." }),
      skippedTags: skippedTags(),
      subject: Type.Optional(Type.String({ description: "The manifest that it signs or describes." })),
      ...AUTHOR_FIELDS,
    }),
    { description: "The latest delete first." },
  ),
  next: NEXT_PAGE,
});
export type DeletedImagesJson = Static<typeof DeletedImagesSchema>;

export const UndeleteRequestSchema = Type.Object(
  {
    reference: Type.Optional(Type.String({ description: "A tag or a digest; by default, the whole repository." })),
    last: Type.Optional(Type.String({ description: "For a whole repository: `next` of the last answer." })),
  },
  CLOSED,
);

export const UndeletedSchema = Type.Object({
  name: Type.String({ description: "Repository." }),
  images: Type.Array(
    Type.Object({
      digest: Type.String(),
      tags: Type.Array(Type.String(), { description: "Those that came back, also of children and signatures." }),
      skippedTags: skippedTags(),
      manifests: count("Deleted manifests that came back."),
      blobs: count("Blobs that were deleted themselves, and came back."),
      warnings: Type.Array(Type.String()),
    }),
  ),
  failed: Type.Array(Type.Object({ digest: Type.String(), reason: Type.String() }), {
    description: "Only for a whole repository.",
  }),
  next: NEXT_PAGE,
});
export type UndeletedJson = Static<typeof UndeletedSchema>;

export const DeleteRepositoryQuerySchema = Type.Object(
  { dryRun: Type.Optional(Type.Literal("true", { description: "Only check and count." })) },
  CLOSED,
);

export const RepositoryDeletedSchema = Type.Object({
  name: Type.String({ description: "Repository." }),
  manifests: count("Deleted manifests."),
  tags: count("Deleted tags."),
  kept: count("Manifests that stay, because their image was pushed meanwhile."),
});

function skippedTags() {
  return Type.Array(Type.Object({ tag: Type.String(), reason: Type.String() }), {
    description: "Tags that the image had, and does not get back.",
  });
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
