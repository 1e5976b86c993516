import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { expectFollowed, isHub, upstreamName, upstreamOf } from "../../../shared/policy/sections/upstreams.ts";
import type { Lists, Page } from "../../storage/reader/lists.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import { staleWarning } from "../upstreams/shared-calls.ts";
import type { UpstreamCache } from "../upstreams/upstream-cache.ts";
import { type ListPage, pageOf } from "./list-page.ts";

type ListTagsDeps = {
  readonly reader: MetadataReader;
  readonly lists: Lists;
  readonly policy: Pick<PolicyView, "current">;
  readonly upstreamCache: Pick<UpstreamCache, "lists">;
};

/**
 * Lists the tags of a repository in byte order, merged with those of its upstream.
 * @throws {RegistryError} `NAME_UNKNOWN`; the upstream's failure if nothing is cached.
 */
export async function listTags(
  { reader, lists, policy, upstreamCache }: ListTagsDeps,
  repo: RepositoryName,
  page: Page,
  isCacheOnly = false,
): Promise<ListPage<Tag> & { readonly warning?: string }> {
  const exists = await reader.repositoryExists(repo);
  const upstream = isCacheOnly ? undefined : upstreamOf(policy.current().upstreams, repo);
  expectFollowed(upstream);
  // An edge lists only its local tags, so that an unresponsive hub does not delay clients.
  const from = exists && upstream !== undefined && isHub(upstream.rule) ? undefined : upstream;
  const call = from && upstreamCache.lists.tags(from);
  // With local tags, wait only until the soft timeout (`timely`); otherwise until the upstream call has ended.
  const { value: remote, failure } = (await (exists ? call?.timely : call?.ended)) ?? {};
  if (!exists && remote === undefined) throw failure ?? new RegistryError("NAME_UNKNOWN", { name: repo });

  const listed = await pageOf(page, async (range) => {
    const local = await lists.tags(repo, range);
    if (remote === undefined) return local;
    const next = remote.filter((tag) => tag > (range.after ?? "")).slice(0, range.limit);
    return [...new Set([...local, ...next])].toSorted();
  });
  if (from === undefined || remote !== undefined) return listed;
  const why = failure?.message ?? `the upstream ${upstreamName(from.rule)} no longer has this repository`;
  return { ...listed, warning: staleWarning(why) };
}
