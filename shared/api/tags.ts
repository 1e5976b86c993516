import { type Static, Type } from "typebox";
import { CLOSED } from "./fields.ts";

export const RollbackTagSchema = Type.Object(
  {
    to: Type.Optional(
      Type.String({
        description: "A digest; by default, the one that the tag pointed to before. Only with it is a retry safe.",
      }),
    ),
  },
  CLOSED,
);

export const TagRolledBackSchema = Type.Object({
  name: Type.String({ description: "Repository." }),
  tag: Type.String(),
  from: Type.Optional(Type.String({ description: "Absent when a deleted tag was restored." })),
  to: Type.String({ description: "What the tag points to now." }),
  warning: Type.Optional(
    Type.String({ description: "The write concern was not met in time, or a gate blocks the image." }),
  ),
});

export const ManifestTagsSchema = Type.Object({ tags: Type.Array(Type.String(), { description: "In byte order." }) });

const ManifestUsesSchema = Type.Object({
  ...ManifestTagsSchema.properties,
  indexes: Type.Array(Type.String(), { description: "Those that it is a part of, by their tags or else by digest." }),
  signs: Type.Optional(
    Type.Array(Type.String(), { description: "Under a signature gate, the images that it signs, named likewise." }),
  ),
  isCache: Type.Optional(Type.Boolean({ description: "The repository caches an upstream." })),
});
export type ManifestUsesJson = Static<typeof ManifestUsesSchema>;

const DeleteImageSchema = Type.Object(
  { tags: Type.Array(Type.String(), { description: "All its tags, as the caller has seen them." }) },
  CLOSED,
);

const DeleteTagSchema = Type.Object(
  { digest: Type.String({ description: "What the caller has seen it point to." }) },
  CLOSED,
);

const DeleteSeveralSchema = Type.Object(
  {
    images: Type.Array(
      Type.Object(
        {
          tag: Type.Optional(Type.String({ description: "Deletes this tag alone; without it, an untagged image." })),
          digest: Type.String({ description: "The image, or what the caller has seen the tag point to." }),
        },
        CLOSED,
      ),
      { minItems: 1, maxItems: 100 },
    ),
  },
  CLOSED,
);

const SeveralDeletedSchema = Type.Object({
  deleted: Type.Array(Type.String(), { description: "Tags and digests." }),
  refused: Type.Array(Type.Object({ reference: Type.String(), reason: Type.String() })),
});
export type SeveralDeletedJson = Static<typeof SeveralDeletedSchema>;

export const TAGS_API = {
  rollback: {
    method: "POST",
    path: "/repositories/<name>/tags/<tag>/rollback",
    body: RollbackTagSchema,
    response: TagRolledBackSchema,
  },
  ofManifest: { method: "GET", path: "/repositories/<name>/manifests/<digest>/names", response: ManifestTagsSchema },
  uses: { method: "GET", path: "/repositories/<name>/manifests/<digest>/uses", response: ManifestUsesSchema },
  deleteTag: {
    method: "POST",
    path: "/repositories/<name>/tags/<tag>/delete",
    body: DeleteTagSchema,
    response: ManifestTagsSchema,
  },
  deleteImage: {
    method: "POST",
    path: "/repositories/<name>/manifests/<digest>/delete",
    body: DeleteImageSchema,
    response: ManifestTagsSchema,
  },
  deleteSeveral: {
    method: "POST",
    path: "/repositories/<name>/deletes",
    body: DeleteSeveralSchema,
    response: SeveralDeletedSchema,
  },
} as const;
