import { BLOCKS_API } from "../../../shared/api/blocks.ts";
import { REPOSITORIES_API } from "../../../shared/api/repositories.ts";
import { isImport } from "../../../shared/crdt/imports.ts";
import { isListedVersion } from "../../../shared/crdt/listed-version.ts";
import { defined } from "../../../shared/defined.ts";
import { PAGE_ENTRIES_DEFAULT } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { isTag, parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { pathParam, type Route } from "../request/call.ts";
import { parsePage } from "../request/page.ts";
import { authorJson } from "../response/json-fields.ts";
import { apiRoute, rawApiRoute } from "./api-route.ts";
import { digestsReply } from "./digests-reply.ts";
import { lastPullJson, pullCoverageJson } from "./last-pulls.ts";

export const REPOSITORY_ROUTES: readonly Route[] = [
  apiRoute(REPOSITORIES_API.list, {
    access: "catalog",
    summary: "Repositories",
    isScan: true,
    handle: async ({ target, caller }, { operations }) => {
      const page = parsePage(target.query, PAGE_ENTRIES_DEFAULT);
      const { entries, hasMore } = await operations.listRepositories(page, caller);
      const repositories = entries.map((name) => ({ name }));
      const next = hasMore ? entries.at(-1) : undefined;
      return { repositories, ...defined({ next }) };
    },
  }),
  apiRoute(REPOSITORIES_API.tags, {
    access: "list",
    summary: "Tags of a repository, and who moved them last, with their last pulls",
    handle: async (call, { operations: { listTagStates }, scans }) => {
      const name = parseRepositoryName(pathParam(call, "name"));
      const page = parsePage(call.target.query, PAGE_ENTRIES_DEFAULT);
      // Queue only the store scan, so that other scans do not wait for this request's peer calls.
      const { entries, hasMore } = await scans.run(name, async () => {
        call.signal.throwIfAborted();
        return await listTagStates.run(name, page);
      });
      const pulls = await listTagStates.lastPulls(name, entries, call.signal);
      const tags = entries.map(({ tag, digest, version }) => ({
        tag,
        digest,
        ...authorJson(version.hlc, version.author),
        ...(isImport(version.author) ? { imported: true } : {}),
        ...lastPullJson(pulls, { tag, digest }),
      }));
      const next = hasMore ? entries.at(-1)?.tag : undefined;
      return { name, tags, ...pullCoverageJson(pulls), ...defined({ next }) };
    },
  }),
  rawApiRoute(REPOSITORIES_API.digests, {
    access: "pull",
    summary: "All tags and referrers of a repository in one answer, for a registry that follows it",
    handle: async (call, { operations: { listDigests }, scans }) => {
      const name = parseRepositoryName(pathParam(call, "name"));
      // Queue only the store scan, so that other scans do not wait for this request's upstream call.
      await listDigests.revalidateTags(name);
      return await scans.run(name, async () => {
        call.signal.throwIfAborted();
        return digestsReply(
          name,
          await (call.query.versions === "true" ? listDigests.withVersions(name) : listDigests.run(name)),
        );
      });
    },
  }),
  apiRoute(BLOCKS_API.summary, {
    access: "catalog",
    summary: "The repositories with images that the gate blocks, for a registry that follows them",
    handle: ({ query, caller }, { operations }) => operations.blockSummary.poll(query.match, query.known, caller),
  }),
  apiRoute(REPOSITORIES_API.tombstone, {
    access: "pull",
    summary: "The version of the delete of a tag or manifest, for a registry that follows the repository",
    handle: async (call, { operations: { listDigests } }) => {
      const name = parseRepositoryName(pathParam(call, "name"));
      const { reference, known } = call.query;
      if (known !== undefined && !isListedVersion(known)) {
        throw new RegistryError("UNSUPPORTED", undefined, { status: 400, message: "`known` is not a listed version" });
      }
      const answer = await listDigests.tombstone(name, parseReference(reference), known);
      return answer === "lost" ? { lost: true } : defined({ version: answer });
    },
  }),
  apiRoute(REPOSITORIES_API.history, {
    access: "list",
    summary: "Who moved a tag, where, when, from what to what",
    handle: async (call, { operations }) => {
      const name = parseRepositoryName(pathParam(call, "name"));
      const tag = pathParam(call, "tag");
      if (!isTag(tag)) throw new RegistryError("MANIFEST_UNKNOWN", { tag: tag.slice(0, 160) });
      if (call.query.catchUp === "true") await operations.catchUpBriefly(call.signal);
      const history = await operations.listHistory(name, tag);
      const moves = history.map(({ at, author, from, to, outcome, followsGap, isRollback }) => ({
        ...authorJson(at, author),
        ...defined({ from, to }),
        outcome,
        ...(followsGap ? { followsGap } : {}),
        ...(isRollback ? { isRollback } : {}),
      }));
      return { name, tag, moves };
    },
  }),
];
