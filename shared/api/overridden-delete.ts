import { type Static, Type } from "typebox";
import { defineCollection } from "../crdt/document.ts";
import { AUTHOR_FIELDS } from "./fields.ts";

export const DeletedSchema = Type.Object({
  kind: Type.Enum(["manifest", "blob", "tag"], {
    description: "What was deleted; a tag is that of a signature.",
  }),
  reference: Type.String({ description: "Its digest or tag." }),
  ...AUTHOR_FIELDS,
});
export type DeletedJson = Static<typeof DeletedSchema>;

/** Deletes that a concurrent tag write overrode (add-wins), by `repo:tag@reference`. `tagged` is its timestamp. */
export const OVERRIDDEN_DELETES = defineCollection(
  "overruled-deletes",
  Type.Object({ tagged: Type.String(), deleted: DeletedSchema }),
);
