import { Type } from "typebox";
import { defineCollection } from "./document.ts";

/** The platforms of cached indexes that are in use, by `REPOSITORY@DIGEST`. See `storage/images/platform-use.ts`. */
export const USED_PLATFORMS = defineCollection("used-platforms", Type.Object({ isRead: Type.Boolean() }));
