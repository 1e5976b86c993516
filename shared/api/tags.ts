import { Type } from "typebox";
import { CLOSED } from "./fields.ts";

export const RollbackTagSchema = Type.Object(
  { to: Type.Optional(Type.String({ description: "A digest; by default, the one that the tag pointed to before." })) },
  CLOSED,
);

export const TagRolledBackSchema = Type.Object({
  name: Type.String({ description: "Repository." }),
  tag: Type.String(),
  from: Type.Optional(Type.String({ description: "Absent when a deleted tag was restored." })),
  to: Type.String({ description: "What the tag points to now." }),
  warning: Type.Optional(Type.String({ description: "The write concern was not met in time." })),
});

export const ManifestTagsSchema = Type.Object({ tags: Type.Array(Type.String(), { description: "In byte order." }) });

export const TAGS_API = {
  rollback: {
    method: "POST",
    path: "/repositories/<name>/tags/<tag>/rollback",
    body: RollbackTagSchema,
    response: TagRolledBackSchema,
  },
  ofManifest: { method: "GET", path: "/repositories/<name>/manifests/<digest>/names", response: ManifestTagsSchema },
} as const;
