import { type Static, Type } from "typebox";
import { defineCollection } from "./document.ts";

const UPSTREAM = Type.Object({ prefix: Type.String(), url: Type.String() });
export type HubUpstream = Static<typeof UPSTREAM>;

/** The registries that an edge's hub caches, by the hub's address. */
export const HUB_UPSTREAMS = defineCollection("hub-upstreams", Type.Object({ upstreams: Type.Array(UPSTREAM) }));
