import { Type } from "typebox";
import { defineCollection } from "./document.ts";

/** Cached images that only a HEAD has asked for, by `REPOSITORY@DIGEST`. The first GET deletes the mark. */
export const DEFERRED_IMAGES = defineCollection("deferred-images", Type.Object({}));
