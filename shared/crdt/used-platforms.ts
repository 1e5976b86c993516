import { Type } from "typebox";
import { defineCollection } from "./document.ts";

/** The platform images of cached OCI indexes that are in use, by `REPOSITORY@DIGEST` (see `platform-use.ts`). */
export const USED_PLATFORMS = defineCollection("used-platforms", Type.Object({ isRead: Type.Boolean() }));
