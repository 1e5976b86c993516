/** Documents that support undelete. Hybrid logical clock timestamps are decimal strings, as they exceed 2^53. */
import { Type } from "typebox";
import { defineCollection } from "./document.ts";

const HLC = Type.String({ pattern: "^[0-9]{1,19}$" });

/** By `NAME:TAG` or `NAME@DIGEST`. `pushed`: the original push. `written`: the restore (default: the next write). */
export const RESTORES = defineCollection("restores", Type.Object({ written: Type.Optional(HLC), pushed: HLC }));

/** By repository. `began`: the delete's first write, stored on completion. `earlier`: past deletes, newest first. */
export const REPOSITORY_DELETES = defineCollection(
  "repository-deletes",
  Type.Object({
    began: Type.Optional(HLC),
    earlier: Type.Optional(Type.Array(Type.Object({ began: HLC, ended: HLC }))),
  }),
);
