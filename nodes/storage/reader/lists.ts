/**
 * Paginated listings of tags, repositories and referrers. They process rows in the store's own batches, because a
 * promise for each row would be a third of a page's cost. So they cannot see a transaction's uncommitted writes.
 */
import { isBuildAttestation } from "../../../shared/oci/build-attestation.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import { fromIndex, isVisibleTag } from "../registers/non-deleted-index.ts";
import type { Row, StoredView } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import {
  decodeReferrer,
  decodeRepository,
  hasVisibleVersion,
  type ReferrerRow,
  type RepositoryRow,
} from "../schema/rows.ts";

const ANY_NAME: readonly string[] = [""];
/** Each prefix costs an iterator, which is as much as some dozen rows. With more, one scan of all rows is cheaper. */
const PREFIXES_MAX = 100;

/** `after` is exclusive and need not exist. */
export type Page = { readonly after?: string | undefined; readonly limit: number };

export type Referrer = ReferrerRow & { readonly digest: Digest };

export type CountedRepository = RepositoryRow & { readonly name: RepositoryName };

export class Lists {
  readonly #view: StoredView;

  constructor(view: StoredView) {
    this.#view = view;
  }

  /** Tags that resolve to a manifest, in byte order. */
  async tags(repo: RepositoryName, { after, limit }: Page): Promise<readonly Tag[]> {
    if (limit <= 0) return [];
    const nonDeleted = keys.after(keys.NON_DELETED_TAGS.under(repo), after);
    const indexed = await fromIndex(this.#view, async () => await this.#tagsIn(nonDeleted, isVisibleTag, limit));
    return indexed ?? (await this.#tagsIn(keys.after(keys.TAGS.under(repo), after), hasVisibleVersion, limit));
  }

  async #tagsIn(span: keys.KeySpan, isVisible: (row: Uint8Array) => boolean, limit: number): Promise<readonly Tag[]> {
    const tags: Tag[] = [];
    for await (const rows of this.#view.groups(span)) {
      for (const { key, value } of rows) if (isVisible(value)) tags.push(keys.tagPart(key, 1));
      if (tags.length >= limit) break;
    }
    return tags.slice(0, limit);
  }

  /** Repositories with at least one manifest, in byte order. `prefixes`, from `prefixesOf`, may leave out others. */
  async repositories(page: Page, prefixes = ANY_NAME): Promise<readonly RepositoryName[]> {
    return (await this.#repositoryRows(page, prefixes)).map(({ key }) => keys.repositoryPart(key, 0));
  }

  async #repositoryRows({ after, limit }: Page, prefixes: readonly string[]): Promise<readonly Row[]> {
    const rows: Row[] = [];
    for (const prefix of prefixes.length > PREFIXES_MAX ? ANY_NAME : prefixes) {
      const span = keys.repositoriesStartingWith(prefix, after);
      if (rows.length >= limit || span.from >= span.to) continue;
      for await (const group of this.#view.groups(span, { limit: limit - rows.length })) rows.push(...group);
    }
    return rows;
  }

  /** Every manifest of `repo` that has a subject. Only a build attestation has its type, since the list may be long. */
  async allReferrers(repo: RepositoryName): Promise<{ subject: string; digest: Digest; artifactType?: string }[]> {
    const referrers = [];
    for await (const rows of this.#view.groups(keys.REFERRERS.under(repo))) {
      for (const { key, value } of rows) {
        const row = decodeReferrer(value);
        const type = isBuildAttestation(row) && { artifactType: row.artifactType };
        referrers.push({ subject: keys.subjectPart(key), digest: keys.digestPart(key, 2), ...type });
      }
    }
    return referrers;
  }

  /** Like `repositories`, with their numbers of manifests and tags. */
  async countedRepositories(page: Page, prefixes = ANY_NAME): Promise<readonly CountedRepository[]> {
    const rows = await this.#repositoryRows(page, prefixes);
    return rows.map(({ key, value }) => ({ name: keys.repositoryPart(key, 0), ...decodeRepository(value) }));
  }

  /** Yields batches of the referrers of `subject` in `repo`, in digest order, starting after the digest `after`. */
  async *referrers(repo: RepositoryName, subject: string, after?: string): AsyncIterable<readonly Referrer[]> {
    for await (const rows of this.#view.groups(keys.after(keys.REFERRERS.under(repo, subject), after))) {
      yield rows.map(({ key, value }) => {
        const { artifactType, descriptor } = decodeReferrer(value);
        return { digest: keys.digestPart(key, 2), artifactType, descriptor };
      });
    }
  }
}
