import { type Static, Type } from "typebox";
import { defineEndpoints } from "./endpoint.ts";
import {
  DELETE_REFUSAL,
  flag,
  listOf,
  oneOf,
  optionalList,
  optionalText,
  strictObject,
  text,
  UNCONFIRMED,
} from "./fields.ts";
import { VERSION } from "./repositories.ts";

export const RollbackTagSchema = strictObject({
  to: optionalText(
    "A digest; by default, the one that the tag pointed to before. Required if the last move already went back.",
  ),
});

const RollbackQuerySchema = Type.Object({
  force: Type.Optional(oneOf(["true", "false"], "Move the tag even to an image that cannot be pulled.")),
});

export const TagRolledBackSchema = Type.Object({
  name: text("Repository."),
  tag: Type.String(),
  from: optionalText("Absent when a deleted tag was restored."),
  to: text("What the tag points to now."),
  warning: optionalText("The write concern was not met in time, or the image cannot be pulled."),
  unconfirmed: UNCONFIRMED,
});

const RollbackPlanSchema = Type.Object({
  from: optionalText("What the tag points to now; absent if it is deleted."),
  to: text("What it would point to."),
  obstacle: optionalText("Why pulls of that image fail. To move the tag to it anyway, the rollback needs `force`."),
});

export const ManifestTagsSchema = Type.Object({ tags: listOf(Type.String(), "In byte order.") });

const ManifestUsesSchema = Type.Object({
  ...ManifestTagsSchema.properties,
  indexes: listOf(Type.String(), "Indexes that list the manifest, by tag or else by digest."),
  signs: optionalList(Type.String(), "Under a signature gate, the images that it signs, named likewise."),
  isCache: Type.Optional(flag("The repository caches an upstream.")),
  deleteRefusal: DELETE_REFUSAL,
});
export type ManifestUsesJson = Static<typeof ManifestUsesSchema>;

const TagStateSchema = Type.Object({
  isImmutable: flag("An immutable rule of the policy covers the tag."),
  conflict: optionalList(VERSION, "The concurrent writes that nobody has resolved, the winner first."),
  deleteRefusal: DELETE_REFUSAL,
  rollbacks: listOf(
    Type.Object({ digest: Type.String(), refusal: optionalText("Why the caller's rollback to it would be refused.") }),
    "The images of the tag's history and conflict.",
  ),
});
export type TagStateJson = Static<typeof TagStateSchema>;

const FORCE = Type.Optional(oneOf(["true", "false"], "Delete it even if a list of images in use names it."));
const DeleteQuerySchema = Type.Object({ force: FORCE });

const DeletePlanSchema = Type.Object({
  inUse: listOf(Type.String(), "The lists of images in use that name the image."),
  isCache: flag("The repository caches an upstream, so the next pull fetches the image again."),
});
export type DeletePlanJson = Static<typeof DeletePlanSchema>;

const DeleteImageSchema = strictObject({ tags: listOf(Type.String(), "Precondition: all the image's current tags.") });

const DeleteTagSchema = strictObject({
  digest: optionalText(
    "Precondition: the tag's current digest. Leave it out to keep a delete that has won a conflict.",
  ),
});

const DeletedTagsSchema = Type.Object({ ...ManifestTagsSchema.properties, unconfirmed: UNCONFIRMED });

const BulkDeleteSchema = strictObject({
  images: Type.Array(
    strictObject({
      tag: optionalText("Deletes this tag alone; without it, an untagged image."),
      digest: text("The image to delete or, with `tag`, the tag's expected digest."),
    }),
    { minItems: 1, maxItems: 100 },
  ),
});

const BulkDeletedSchema = Type.Object({
  deleted: listOf(Type.String(), "Tags and digests."),
  refused: Type.Array(Type.Object({ reference: Type.String(), reason: Type.String() })),
  unconfirmed: UNCONFIRMED,
});
export type BulkDeletedJson = Static<typeof BulkDeletedSchema>;

export const TAGS_API = defineEndpoints("tags", {
  rollback: {
    method: "POST",
    path: "/repositories/<name>/tags/<tag>/rollback",
    query: RollbackQuerySchema,
    body: RollbackTagSchema,
    response: TagRolledBackSchema,
  },
  planRollback: {
    method: "POST",
    path: "/repositories/<name>/tags/<tag>/rollback-plan",
    body: RollbackTagSchema,
    response: RollbackPlanSchema,
  },
  state: { method: "GET", path: "/repositories/<name>/tags/<tag>/state", response: TagStateSchema },
  ofManifest: { method: "GET", path: "/repositories/<name>/manifests/<digest>/names", response: ManifestTagsSchema },
  uses: { method: "GET", path: "/repositories/<name>/manifests/<digest>/uses", response: ManifestUsesSchema },
  planDelete: {
    method: "GET",
    path: "/repositories/<name>/delete-plan",
    query: Type.Object({ reference: text("A tag or digest."), force: FORCE }),
    response: DeletePlanSchema,
  },
  deleteTag: {
    method: "POST",
    path: "/repositories/<name>/tags/<tag>/delete",
    query: DeleteQuerySchema,
    body: DeleteTagSchema,
    response: DeletedTagsSchema,
  },
  deleteImage: {
    method: "POST",
    path: "/repositories/<name>/manifests/<digest>/delete",
    query: DeleteQuerySchema,
    body: DeleteImageSchema,
    response: DeletedTagsSchema,
  },
  deleteSeveral: {
    method: "POST",
    path: "/repositories/<name>/deletes",
    body: BulkDeleteSchema,
    response: BulkDeletedSchema,
  },
});
