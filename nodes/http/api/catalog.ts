import { CATALOG_API } from "../../../shared/api/catalog.ts";
import { defined } from "../../../shared/defined.ts";
import type { Route } from "../request/call.ts";
import { parsePage } from "../request/page.ts";
import { apiRoute } from "./api-route.ts";
import { pullCoverageJson } from "./last-pulls.ts";

const PAGE_ENTRIES_DEFAULT = 25;
/** Pages are small, because each entry costs a store scan for a preview of the repository's tags. */
const PAGE_ENTRIES_MAX = 100;

export const CATALOG_ROUTE: Route = apiRoute(CATALOG_API.list, {
  access: "catalog",
  summary: "Repositories with size, last push and last pull, sorted, optionally grouped by first path segment",
  handle: async ({ query, target, caller }, { operations: { catalog }, scans }) => {
    const { text = "", prefix = "", grouped, sort: order = "name" } = query;
    const { after, limit } = parsePage(target.query, PAGE_ENTRIES_DEFAULT);
    const request = {
      text,
      prefix,
      isGrouped: grouped === "true",
      order,
      after,
      limit: Math.min(limit, PAGE_ENTRIES_MAX),
    };
    // Queue only the store scan, so that other scans do not wait for this request's peer calls.
    const all = await scans.run("", async () => await catalog.all());
    const { pulls, next, ...page } = await catalog.page(all, request, caller);
    return { ...page, ...(pulls && pullCoverageJson(pulls)), ...defined({ next }) };
  },
});
