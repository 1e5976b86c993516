import { type Static, Type } from "typebox";
import { defineCollection } from "./document.ts";

const UPSTREAM = Type.Object({ prefix: Type.String(), url: Type.String() });
export type HubUpstream = Static<typeof UPSTREAM>;

/** The registries that an edge's hub caches, by the hub's address. `isUnknown`: the hub has never listed them. */
export const HUB_UPSTREAMS = defineCollection(
  "hub-upstreams",
  Type.Object({ upstreams: Type.Array(UPSTREAM), isUnknown: Type.Optional(Type.Boolean()) }),
);
