/** Deleting what a former member has left in a shared bucket. Nodes exchange these in the same form. */
import { type Static, Type } from "typebox";
import { Check } from "typebox/schema";
import { count, flag, listOf, strictObject, text } from "./fields.ts";

export const ReclaimRequestSchema = strictObject({
  node: text("A node that has left or was evicted."),
  dryRun: Type.Optional(flag("Only counts the objects.")),
  deleteUnknown: Type.Optional(flag("Also deletes the `unknown` objects.")),
});

function objects(description: string) {
  return Type.Object({ count: count("Objects."), bytes: count("Their size.") }, { description });
}

export const ReclaimResultSchema = Type.Object({
  problems: listOf(Type.String(), "Why objects are left. Empty if the reclaim is complete."),
  found: objects("The layers below the node's prefix."),
  toCopy: objects("Those that an image or `undelete` needs, and that no member had."),
  unknown: objects("Those that no member has or needs. They may belong to pushes that never replicated."),
  deleted: objects("Those that were deleted."),
  foreign: objects("Other objects below the prefix, which no node has written. They are never deleted."),
});
export type ReclaimResult = Static<typeof ReclaimResultSchema>;

export function isReclaimResult(value: unknown): value is ReclaimResult {
  return Check(ReclaimResultSchema, value);
}

export function emptyReclaimResult(): ReclaimResult {
  const none = () => ({ count: 0, bytes: 0 });
  return { problems: [], found: none(), toCopy: none(), unknown: none(), deleted: none(), foreign: none() };
}
