import { USAGE_API } from "../../../shared/api/usage.ts";
import type { Route } from "../request/call.ts";
import { apiRoute } from "./api-route.ts";

export const USAGE_ROUTE: Route = apiRoute(USAGE_API.get, {
  access: "observe",
  summary: "Stored bytes of every node by kind, and the largest repositories that the caller may pull",
  handle: async ({ caller, signal }, { operations: { catalog, collectEverywhere }, scans }) => {
    const all = await scans.run("", async () => await catalog.all());
    const [nodes, largest] = await Promise.all([collectEverywhere.usage(signal), catalog.largest(all, caller)]);
    return { nodes, ...largest };
  },
});
