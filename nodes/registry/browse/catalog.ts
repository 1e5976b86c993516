/** Lists repositories sorted by name, size, last push or last pull, optionally grouped by their first path segment. */
import type { CatalogEntryJson, CatalogJson, CatalogOrder } from "../../../shared/api/catalog.ts";
import type { UsageJson } from "../../../shared/api/usage.ts";
import type { Caller } from "../../../shared/auth/caller.ts";
import type { Reference, RepositoryName } from "../../../shared/oci/reference.ts";
import { COUNT_WAIT_MS } from "../../cluster/gc/usage-counter.ts";
import type { PullsByRepository, RepositoryPulls } from "../../cluster/pulls/repository-pulls.ts";
import { waitAtMost } from "../../cluster/runtime/deadline.ts";
import type { Timers } from "../../ports/timers.ts";
import type { CountedRepository, Lists, Page } from "../../storage/reader/lists.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import { rankedPage } from "./ranked-page.ts";
import { repositorySearchOf } from "./search-terms.ts";
import type { TotalsCache } from "./totals-cache.ts";

/** After this timeout, a page is returned with the statistics known so far, and counting continues. */
const STATS_TIMEOUT_MS = 250;
const PREVIEW_NAMES = 3;
export const LARGEST_LISTED = 10;

type CatalogDeps = {
  readonly reader: MetadataReader;
  readonly lists: Lists;
  readonly totals: TotalsCache;
  readonly pulls: RepositoryPulls;
  readonly timers: Timers;
};

type CatalogRequest = Page & {
  readonly text: string;
  readonly prefix: string;
  readonly isGrouped: boolean;
  readonly order: CatalogOrder;
};

type CatalogPage = Pick<CatalogJson, "entries" | "total" | "isCounting"> & {
  readonly next: string | undefined;
  readonly pulls: PullsByRepository | undefined;
};

/** Statistics of one repository, or the sum of several. A time of 0 means never. */
type Stats = {
  readonly tags: number;
  readonly manifests: number;
  /** `undefined` until all the repositories have been counted. */
  readonly sizeBytes: number | undefined;
  readonly pushedMs: number;
  readonly pulledMs: number;
};
type Repository = CountedRepository & Stats & { readonly rank: bigint };
type Row = Stats & { readonly name: string; readonly rank: bigint; readonly members: readonly Repository[] };

export class Catalog {
  readonly #deps: CatalogDeps;

  constructor(deps: CatalogDeps) {
    this.#deps = deps;
  }

  async all(prefixes?: readonly string[]): Promise<readonly CountedRepository[]> {
    return await this.#deps.lists.countedRepositories({ limit: Number.POSITIVE_INFINITY }, prefixes);
  }

  /**
   * Returns one page of the result of `all`. Repositories that the caller may not list affect no entry or total.
   * @throws {RegistryError} `UNSUPPORTED` (400) when `after` is not a cursor.
   */
  async page(
    all: readonly CountedRepository[],
    request: CatalogRequest,
    caller: Pick<Caller, "mayList">,
  ): Promise<CatalogPage> {
    const { totals, timers, pulls: pullTimes } = this.#deps;
    const { text, prefix, isGrouped, order } = request;
    await waitAtMost(timers, STATS_TIMEOUT_MS, Promise.all([totals.refresh(all), pullTimes.refresh()]));

    const pulls = pullTimes.latest;
    const { matches, reference } = await repositorySearchOf(text, this.#deps, caller);
    const visible = all
      .filter(({ name }) => name.startsWith(prefix) && matches(name) && caller.mayList(name))
      .map(({ name, tags, manifests }): Repository => {
        const { sizeBytes, pushedMs = 0 } = totals.of(name) ?? {};
        const pulledMs = pulls?.pulledMs.get(name) ?? 0;
        return {
          name,
          tags,
          manifests,
          sizeBytes,
          pushedMs,
          pulledMs,
          rank: rankOf({ sizeBytes, pushedMs, pulledMs }, order),
        };
      });
    const groups = Map.groupBy(visible, ({ name }): string => (isGrouped ? groupOf(name) : name));
    const rows = Array.from(groups, ([group, members]) => rowOf(group, members, order));

    const { entries, next } = rankedPage(rows, order, request);
    const { sizeBytes } = sumOf(visible);
    return {
      entries: await Promise.all(entries.map(async (row) => await this.#entryOf(row, order, reference))),
      total: { repositories: visible.length, ...(sizeBytes === undefined ? {} : { sizeBytes }) },
      isCounting: sizeBytes === undefined || totals.isOverdue || pulls === undefined,
      next,
      pulls,
    };
  }

  /** Returns the largest of `all` that the caller may list. */
  async largest(all: readonly CountedRepository[], caller: Pick<Caller, "mayList">): Promise<Omit<UsageJson, "nodes">> {
    const { totals, timers } = this.#deps;
    // A large repository keeps its previous total meanwhile, which is listed with its time.
    const waitMs = all.some((one) => totals.isSlowToRecount(one)) ? STATS_TIMEOUT_MS : COUNT_WAIT_MS;
    await waitAtMost(timers, waitMs, totals.refresh(all));

    const visible = all.filter(({ name }) => caller.mayList(name));
    const counted = visible.flatMap(({ name }) => {
      const total = totals.of(name);
      return total === undefined ? [] : { name, sizeBytes: total.sizeBytes, untaggedBytes: total.untaggedBytes };
    });
    const largest = counted.toSorted((left, right) => right.sizeBytes - left.sizeBytes).slice(0, LARGEST_LISTED);
    return {
      repositories: largest.map((one) => ({ ...one, at: new Date(totals.currentAtMs(one.name)).toISOString() })),
      isCounting: counted.length < visible.length,
    };
  }

  async #entryOf(row: Row, order: CatalogOrder, searched: Reference | undefined): Promise<CatalogEntryJson> {
    const { name, tags, manifests, sizeBytes, pushedMs, pulledMs, members } = row;
    const stats = {
      name,
      tags,
      manifests,
      ...(sizeBytes === undefined ? {} : { sizeBytes }),
      ...(sizeBytes === undefined || pushedMs === 0 ? {} : { lastPushed: new Date(pushedMs).toISOString() }),
      ...(pulledMs === 0 ? {} : { lastPulled: new Date(pulledMs).toISOString() }),
    };
    const [only, other] = members;
    if (only !== undefined && other === undefined) {
      const firstTags = [...(await this.#deps.lists.tags(only.name, { limit: PREVIEW_NAMES }))];
      return { ...stats, firstTags, ...(searched && { searched: await this.#lookUp(only.name, searched) }) };
    }
    const firstNames = rankedPage(members, order, { limit: PREVIEW_NAMES }).entries.map((member) => member.name);
    return { ...stats, group: { repositories: members.length, firstNames } };
  }

  async #lookUp(repo: RepositoryName, reference: Reference): Promise<NonNullable<CatalogEntryJson["searched"]>> {
    const { reader } = this.#deps;
    return reference.kind === "tag"
      ? { image: `${repo}:${reference.tag}`, exists: (await reader.tag(repo, reference.tag)) !== undefined }
      : {
          image: `${repo}@${reference.digest}`,
          exists: (await reader.manifestLink(repo, reference.digest)) !== undefined,
        };
  }
}

/** The trailing slash distinguishes the group `team/` from the repository `team`. */
function groupOf(name: string): string {
  return name.includes("/") ? name.slice(0, name.indexOf("/") + 1) : name;
}

/** A group of one is shown as its repository. */
function rowOf(group: string, members: readonly Repository[], order: CatalogOrder): Row {
  const [only, other] = members;
  if (only !== undefined && other === undefined) return { ...only, members };
  const sum = sumOf(members);
  return { ...sum, name: group, rank: rankOf(sum, order), members };
}

function sumOf(members: readonly Stats[]): Stats {
  let [tags, manifests, pushedMs, pulledMs] = [0, 0, 0, 0];
  let sizeBytes: number | undefined = 0;
  for (const one of members) {
    tags += one.tags;
    manifests += one.manifests;
    pushedMs = Math.max(pushedMs, one.pushedMs);
    pulledMs = Math.max(pulledMs, one.pulledMs);
    sizeBytes = sizeBytes === undefined || one.sizeBytes === undefined ? undefined : sizeBytes + one.sizeBytes;
  }
  return { tags, manifests, sizeBytes, pushedMs, pulledMs };
}

function rankOf({ sizeBytes = 0, pushedMs, pulledMs }: Omit<Stats, "tags" | "manifests">, order: CatalogOrder): bigint {
  if (order.endsWith("size")) return BigInt(sizeBytes);
  if (order.endsWith("pushed")) return BigInt(pushedMs);
  return order.endsWith("pulled") ? BigInt(pulledMs) : 0n;
}
