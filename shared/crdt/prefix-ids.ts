import { Type } from "typebox";
import { defineCollection } from "./document.ts";

/** The random IDs under which this cluster's nodes have claimed prefixes in buckets. Keyed by ID. */
export const PREFIX_IDS = defineCollection("prefix-ids", Type.Object({ node: Type.String() }));
