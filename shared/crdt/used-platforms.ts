import { Type } from "typebox";
import { defineCollection } from "./document.ts";

/** In-use platform images of cached indexes, by `REPOSITORY@DIGEST`. `isRead`: a client pulled one of its layers. */
export const USED_PLATFORMS = defineCollection("used-platforms", Type.Object({ isRead: Type.Boolean() }));
