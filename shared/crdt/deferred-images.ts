import { Type } from "typebox";
import { defineCollection } from "./document.ts";

/** Marks cached images that were requested only by HEAD, by `REPOSITORY@DIGEST`. The first GET deletes the mark. */
export const DEFERRED_IMAGES = defineCollection("deferred-images", Type.Object({}));
