import { CATALOG_API } from "../../../shared/api/catalog.ts";
import { defined } from "../../../shared/defined.ts";
import { samplesOf } from "../../../shared/glob/syntax.ts";
import { isDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { isRepositoryName } from "../../../shared/oci/reference.ts";
import { withoutScheme } from "../../registry/browse/search-terms.ts";
import type { Operations } from "../../wiring/operations.ts";
import type { Call, Route } from "../request/call.ts";
import { parsePage } from "../request/page.ts";
import { resolveImage } from "../request/parse-image.ts";
import { apiRoute } from "./api-route.ts";
import { pullCoverageJson } from "./last-pulls.ts";
import { canPush } from "./write-refusals.ts";

const SAMPLE_NAME = "hello";
const PAGE_ENTRIES_DEFAULT = 25;
/** Pages are small, because each entry costs a store scan for a preview of the repository's tags. */
const PAGE_ENTRIES_MAX = 100;

export const CATALOG_ROUTE: Route = apiRoute(CATALOG_API.list, {
  access: "catalog",
  summary: "Repositories with size, last push and last pull, sorted, optionally grouped by first path segment",
  handle: async (call, { operations, scans }) => {
    const { query, target, caller } = call;
    const { catalog } = operations;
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
    const searchedName = await searchedNameOf(call, operations, request);
    const isEmpty = text === "" && prefix === "" && page.total.repositories === 0;
    const firstPush = isEmpty ? await pushableName(call, operations) : undefined;
    return { ...page, ...(pulls && pullCoverageJson(pulls)), ...defined({ next, searchedName, firstPush }) };
  },
});

/** Inside a namespace, a search may give the whole name, or only its rest. */
async function searchedNameOf(
  call: Call,
  operations: Operations,
  { text, prefix }: { readonly text: string; readonly prefix: string },
): Promise<string | undefined> {
  const pasted = withoutScheme(text);
  if (isDigest(pasted)) return undefined;
  try {
    const { repo } = await resolveImage(pasted, call, { operations });
    return repo.startsWith(prefix) ? repo : prefix + repo;
  } catch (cause) {
    if (cause instanceof RegistryError && cause.code === "NAME_INVALID") return undefined;
    throw cause;
  }
}

/** Without `pull`, the name could be that of an existing repository, whose tag the sample would replace. */
async function pushableName(call: Call, operations: Operations): Promise<string | undefined> {
  const grants = call.caller.permissions().grantsOf(call.caller.name);
  const names = new Set([SAMPLE_NAME, ...grants.flatMap(({ match }) => samplesOf(match, SAMPLE_NAME))]);
  for (const name of names.values().filter(isRepositoryName)) {
    if (call.caller.may("pull", name) && (await canPush(call, operations, name))) return name;
  }
  return undefined;
}
