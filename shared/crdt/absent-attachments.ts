import { Type } from "typebox";
import { defineCollection } from "./document.ts";

/**
 * What an upstream lacked for a cached manifest when it last answered, by `REPOSITORY@DIGEST`. An entry is the suffix of a
 * tag `sha256-…`, which may be empty, or `referrers`.
 */
export const ABSENT_ATTACHMENTS = defineCollection(
  "absent-attachments",
  Type.Object({ absent: Type.Array(Type.String()) }),
);
