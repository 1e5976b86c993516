import { Type } from "typebox";
import { defineCollection } from "./document.ts";

/** Locks on former members' prefixes. Keyed by the former member and the holder, so that no holder releases another's. */
export const PREFIX_LOCKS = defineCollection(
  "prefix-locks",
  Type.Object({ node: Type.String(), isHeld: Type.Boolean() }),
);
