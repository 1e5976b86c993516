import { Type } from "typebox";
import { defineCollection } from "./document.ts";

/**
 * Negative cache: the attachments of a cached manifest that the upstream did not have at the last check, by
 * `REPOSITORY@DIGEST`. An entry is the suffix of a `sha256-…` tag, which may be empty, or `referrers`. `appeared`
 * lists those that the upstream has served since, and overrides the `absent` of a concurrent write.
 */
export const ABSENT_ATTACHMENTS = defineCollection(
  "absent-attachments",
  Type.Object({ absent: Type.Array(Type.String()), appeared: Type.Optional(Type.Array(Type.String())) }),
);
