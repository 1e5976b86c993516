import { Type } from "typebox";
import { defineCollection } from "./document.ts";

/** One empty document, keyed by node name, for each node that an operator has taken out of load balancing. */
export const DRAINED_NODES = defineCollection("drained", Type.Object({}));
