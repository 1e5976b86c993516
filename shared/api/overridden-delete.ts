import { type Static, Type } from "typebox";
import { defineCollection } from "../crdt/document.ts";
import { AUTHOR_FIELDS, oneOf, text } from "./fields.ts";

export const DeletedSchema = Type.Object({
  kind: oneOf(["manifest", "blob", "tag"], "What was deleted; a tag is that of a signature."),
  reference: text("Its digest or tag."),
  ...AUTHOR_FIELDS,
});
export type DeletedJson = Static<typeof DeletedSchema>;

/** Deletes that lost to a concurrent tag or push (add-wins), by `repo:reference@part`. `tagged` is that write's time. */
export const OVERRIDDEN_DELETES = defineCollection(
  "overruled-deletes",
  Type.Object({ tagged: Type.String(), deleted: DeletedSchema }),
);
