import { type ConflictsJson, REPOSITORIES_API } from "../../../shared/api/repositories.ts";
import { defined } from "../../../shared/defined.ts";
import { PAGE_ENTRIES_DEFAULT } from "../../../shared/limits.ts";
import { parseRepositoryName, type RepositoryName } from "../../../shared/oci/reference.ts";
import { type Call, type HandlerDeps, pathParam, type Route } from "../request/call.ts";
import { parsePage } from "../request/page.ts";
import { versionJson } from "../response/json-fields.ts";
import { apiRoute } from "./api-route.ts";

export const CONFLICT_ROUTES: readonly Route[] = [
  apiRoute(REPOSITORIES_API.conflicts, {
    access: "catalog",
    summary: "Tags with concurrent moves that nobody has resolved, and deletes that tags or pushes have overruled",
    isScan: true,
    handle: async (call, deps) => await conflictsJson(call, deps),
  }),
  apiRoute(REPOSITORIES_API.conflictsIn, {
    access: "list",
    summary: "The conflicts and overruled deletes of one repository",
    handle: async (call, deps) => await conflictsJson(call, deps, parseRepositoryName(pathParam(call, "name"))),
  }),
];

async function conflictsJson(
  { target, caller }: Call,
  { operations }: HandlerDeps,
  only?: RepositoryName,
): Promise<ConflictsJson> {
  const page = parsePage(target.query, PAGE_ENTRIES_DEFAULT);
  // Deletes that a concurrent write overrode are listed after the conflicts. Only their cursors contain an @.
  const isPastConflicts = page.after?.includes("@") === true;
  const { entries, hasMore } = await operations.listConflicts.run(isPastConflicts ? { limit: 0 } : page, caller, only);
  const rest = isPastConflicts ? page : { limit: hasMore ? 0 : page.limit };
  const overridden = await operations.listConflicts.listOverridden(rest, caller, only);
  const deletes = overridden.entries.map(({ repo, reference, tagged, deleted }) => ({
    name: repo,
    tag: reference,
    tagged: versionJson(tagged),
    deleted,
  }));
  const conflicts = entries.map(({ repo, tag, winner, losers }) => ({
    name: repo,
    tag,
    winner: versionJson(winner),
    losers: losers.map(versionJson),
  }));
  const last = entries.at(-1);
  const nextDelete = overridden.hasMore ? overridden.entries.at(-1)?.cursor : undefined;
  const next = hasMore && last !== undefined ? `${last.repo}:${last.tag}` : nextDelete;
  return { conflicts, ...defined({ overruledDeletes: deletes.length === 0 ? undefined : deletes, next }) };
}
