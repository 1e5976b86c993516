import { Type } from "typebox";
import { defineCollection } from "./document.ts";

/** Cached images that clients requested only by HEAD, keyed by `REPOSITORY@DIGEST`. The first GET deletes the entry. */
export const DEFERRED_IMAGES = defineCollection("deferred-images", Type.Object({}));
