import { Type } from "typebox";
import { defineCollection } from "./document.ts";

/** Followed tags that the upstream may have lost with its storage, by `REPOSITORY:TAG`. See `registry/follow/lost-tags.ts`. */
export const LOST_TAGS = defineCollection("lost-tags", Type.Object({}));
