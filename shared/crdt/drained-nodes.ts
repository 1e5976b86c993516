import { Type } from "typebox";
import { defineCollection } from "./document.ts";

/** One empty document for each drained node, under its name. */
export const DRAINED_NODES = defineCollection("drained", Type.Object({}));
