import { GcClusterSchema, GcWhyQuerySchema, GcWhySchema } from "../../../shared/api/gc.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import type { Route } from "../request/call.ts";
import { apiRoute } from "./api-route.ts";

export const GC_ROUTES: readonly Route[] = [
  apiRoute({
    method: "GET",
    path: "/gc",
    access: "observe",
    summary: "State and last cycle of garbage collection on every node",
    response: GcClusterSchema,
    handle: async ({ signal }, { operations }) => await operations.collectEverywhere.perform("status", signal),
  }),
  apiRoute({
    method: "GET",
    path: "/gc/plan",
    access: "manage",
    summary: "What a cycle would remove on every node now",
    response: GcClusterSchema,
    handle: async ({ signal }, { operations }) => await operations.collectEverywhere.perform("plan", signal),
  }),
  apiRoute({
    method: "POST",
    path: "/gc/run",
    access: "manage",
    summary: "Run retention and a collection cycle on every node",
    response: GcClusterSchema,
    handle: async ({ signal }, { operations }) => await operations.collectEverywhere.run(signal),
  }),
  apiRoute({
    method: "GET",
    path: "/gc/why",
    access: "manage",
    summary: "What keeps a blob or manifest on this node, or when it may go",
    query: GcWhyQuerySchema,
    response: GcWhySchema,
    handle: async ({ query, signal }, { operations }) => await operations.gc.why(parseDigest(query.digest), signal),
  }),
];
