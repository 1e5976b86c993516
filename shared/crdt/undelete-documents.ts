/** The documents of undelete. Timestamps are decimal text, because JSON has no integers of that size. */
import { Type } from "typebox";
import { defineCollection } from "./document.ts";

const HLC = Type.String({ pattern: "^[0-9]{1,19}$" });

/** By `NAME:TAG` or `NAME@DIGEST`. Without `written`, it is about the very next write of its transaction. */
export const RESTORES = defineCollection("restores", Type.Object({ written: Type.Optional(HLC), pushed: HLC }));

/** By repository. `began` is added at the end: the timestamp of the first write. `earlier` has the latest first. */
export const REPOSITORY_DELETES = defineCollection(
  "repository-deletes",
  Type.Object({
    began: Type.Optional(HLC),
    earlier: Type.Optional(Type.Array(Type.Object({ began: HLC, ended: HLC }))),
  }),
);
