/** The documents of undelete. Timestamps are decimal text, because JSON has no integers of that size. */
import { Type } from "typebox";
import { defineCollection } from "./document.ts";

const HLC = Type.String({ pattern: "^[0-9]{1,19}$" });

/** Undelete markers, by `NAME:TAG` or `NAME@DIGEST`. Without the timestamp `written`, one marks the next write. */
export const RESTORES = defineCollection("restores", Type.Object({ written: Type.Optional(HLC), pushed: HLC }));

/** Repository deletes, by name. `began`, the first write's timestamp, is set at the end. `earlier` is latest first. */
export const REPOSITORY_DELETES = defineCollection(
  "repository-deletes",
  Type.Object({
    began: Type.Optional(HLC),
    earlier: Type.Optional(Type.Array(Type.Object({ began: HLC, ended: HLC }))),
  }),
);
