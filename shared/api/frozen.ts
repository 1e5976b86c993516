/** What a node keeps for absent members, as the reports on collection, usage and retention show it. */
import { type Static, Type } from "typebox";
import { count, listOf, text } from "./fields.ts";

export const FrozenSchema = Type.Object(
  {
    members: listOf(Type.String(), "The absent members."),
    at: text("When the node last froze what it stored. Clean-up goes on for what was pushed later."),
    bytes: count("The size of the blobs and manifests that it stored then."),
  },
  { description: "What the node keeps from retention and collection, because absent members may need it." },
);
export type FrozenJson = Static<typeof FrozenSchema>;
