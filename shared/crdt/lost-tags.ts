import { Type } from "typebox";
import { defineCollection } from "./document.ts";

/** Followed tags that vanished upstream, perhaps by data loss and not by a delete. Keyed by `REPOSITORY:TAG`. */
export const LOST_TAGS = defineCollection("lost-tags", Type.Object({}));
