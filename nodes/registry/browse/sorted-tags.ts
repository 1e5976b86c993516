/**
 * Pages through the tags of a repository in an order that the store does not have. An index would cost every push a
 * write, for a page that few look at. So they are sorted in memory.
 */
import { LRUCache } from "lru-cache";
import type { TagOrder } from "../../../shared/api/images.ts";
import { DIGESTS_ASKED_MAX } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import { askLastPulls, type LastPulls, type LastPullsDeps } from "../../cluster/pulls/last-pulls.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import {
  type DatedTag,
  type DatedTags,
  REPOSITORIES_KEPT_MAX,
  TAGS_KEPT_MAX,
} from "../../storage/reader/dated-tags.ts";
import type { Page } from "../../storage/reader/lists.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import { matcherOf } from "./search.ts";

const PULLS_AGE_MS_MAX = 30_000;
const PULLS_CONCURRENCY = 8;
/** The time of a pull is corrected for its node's clock, so it differs a little from one answer to the next. */
const PULL_JITTER_MS = 2_000;

type SortedTagsDeps = LastPullsDeps & {
  readonly datedTags: DatedTags;
  readonly reader: MetadataReader;
  readonly workers: Pick<Workers, "signal">;
};
type SortRequest = Page & { readonly repo: RepositoryName; readonly order: TagOrder; readonly text: string };
type Pulls = Pick<LastPulls, "pulledMs" | "unanswered">;
type Position = { readonly rank: bigint; readonly tag: string };

export type SortedPage = {
  readonly entries: readonly Tag[];
  readonly next: string | undefined;
  /** Members whose pulls the order leaves out. */
  readonly unanswered: LastPulls["unanswered"];
};

export class SortedTags {
  readonly #deps: SortedTagsDeps;
  readonly #pulls = new LRUCache<RepositoryName, { readonly askedMs: number; readonly answer: Promise<Pulls> }>({
    max: REPOSITORIES_KEPT_MAX,
    maxSize: TAGS_KEPT_MAX,
  });

  constructor(deps: SortedTagsDeps) {
    this.#deps = deps;
  }

  /** @throws {RegistryError} `NAME_UNKNOWN` */
  async all(repo: RepositoryName): Promise<readonly DatedTag[]> {
    if (!(await this.#deps.reader.repositoryExists(repo))) throw new RegistryError("NAME_UNKNOWN", { name: repo });
    return await this.#deps.datedTags.of(repo);
  }

  /**
   * Cuts a page from the result of `all`. A cursor holds a position, so it outlasts a move or a delete of its tag.
   * @throws {RegistryError} `UNSUPPORTED` (400) when `after` is no cursor.
   */
  async page(tags: readonly DatedTag[], { repo, order, text, after = "", limit }: SortRequest): Promise<SortedPage> {
    const cursor = after === "" ? undefined : parseCursor(after);
    const pulls = order.endsWith("pulled") ? await this.#recentPulls(repo, tags) : undefined;
    const rankOf = ({ tag, digest, hlc }: DatedTag): bigint => {
      if (pulls === undefined) return order.endsWith("pushed") ? hlc : 0n;
      return BigInt(Math.max(pulls.pulledMs.get(tag) ?? 0, pulls.pulledMs.get(digest) ?? 0));
    };
    const matches = matcherOf(text);
    const ranked = tags.filter(({ tag }) => matches(tag)).map((one) => ({ tag: one.tag, rank: rankOf(one) }));

    const start = cursor !== undefined && pulls !== undefined ? withoutJitter(cursor, ranked) : cursor;
    const sign = order.startsWith("-") ? -1 : 1;
    const rest = ranked
      .filter((one) => start === undefined || sign * compare(one, start) > 0)
      .toSorted((left, right) => sign * compare(left, right));
    const last = rest.length > limit ? rest[limit - 1] : undefined;
    return {
      entries: rest.slice(0, limit).map(({ tag }) => tag),
      next: last && `${last.rank}:${last.tag}`,
      unanswered: pulls?.unanswered ?? [],
    };
  }

  /** Callers share one question, which goes on when one of them gives up. */
  async #recentPulls(repo: RepositoryName, tags: readonly DatedTag[]): Promise<Pulls> {
    const askedMs = this.#deps.clock.monotonicMs();
    const kept = this.#pulls.get(repo);
    if (kept !== undefined && askedMs - kept.askedMs < PULLS_AGE_MS_MAX) return await kept.answer;
    const answer = this.#askPulls(repo, tags);
    this.#pulls.set(repo, { askedMs, answer }, { size: 1 + tags.length });
    return await answer;
  }

  async #askPulls(repo: RepositoryName, tags: readonly DatedTag[]): Promise<Pulls> {
    const names = new Set(tags.flatMap(({ tag, digest }) => [tag, digest]));
    // One call after the other, 10,000 tags would take twenty round trips to the farthest region.
    const shares = Map.groupBy(names, (_, index) => Math.floor(index / DIGESTS_ASKED_MAX) % PULLS_CONCURRENCY);
    const answers = await Promise.all(
      shares.values().map(async (share) => await askLastPulls(this.#deps, repo, share, this.#deps.workers.signal)),
    );
    return {
      pulledMs: new Map(answers.flatMap(({ pulledMs }) => Array.from(pulledMs))),
      unanswered: [...new Set(answers.flatMap(({ unanswered }) => unanswered))],
    };
  }
}

function compare(left: Position, right: Position): number {
  if (left.rank !== right.rank) return left.rank < right.rank ? -1 : 1;
  return Number(left.tag > right.tag) - Number(left.tag < right.tag);
}

function withoutJitter(cursor: Position, ranked: readonly Position[]): Position {
  const now = ranked.find(({ tag }) => tag === cursor.tag);
  return now !== undefined && Math.abs(Number(now.rank - cursor.rank)) < PULL_JITTER_MS ? now : cursor;
}

function parseCursor(text: string): Position {
  const [, rank, tag] = /^(\d{1,20}):(.+)$/.exec(text) ?? [];
  if (rank !== undefined && tag !== undefined) return { rank: BigInt(rank), tag };
  throw new RegistryError("UNSUPPORTED", undefined, {
    status: 400,
    message: "with sort, last must be the value of next on the page before",
  });
}
