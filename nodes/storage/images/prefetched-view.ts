import { decodeRegister } from "../../../shared/crdt/change.ts";
import { winnerOf } from "../../../shared/crdt/register.ts";
import { MANIFEST_INLINE_BYTES_MAX } from "../../../shared/limits.ts";
import type { Row, RowsOptions, Store, View } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import type { ManifestName } from "./repository-graph.ts";

/** A key range with more rows per manifest than this mostly covers other manifests, and is not prefetched. */
const ROWS_PER_MANIFEST_MAX = 4;

type Range = keys.KeySpan & { readonly rows: readonly (Row & { readonly name: keys.Key })[] };

/**
 * Prefetches the rows for one page of manifests in a few calls. Each single read is a trip through the thread pool, and
 * an image needs about ten. What was not prefetched is read from the store.
 */
export class PrefetchedView implements View {
  readonly #store: Store;
  readonly #values = new Map<keys.Key, Uint8Array | undefined>();
  readonly #ranges: Range[] = [];

  private constructor(store: Store) {
    this.#store = store;
  }

  /** Prefetches the rows of the manifests `names`, which must be in key order. */
  static async prefetch(store: Store, names: readonly ManifestName[]): Promise<View> {
    const [first, last] = [names[0], names.at(-1)];
    if (first === undefined || last === undefined || first === last) return store;
    const view = new PrefetchedView(store);
    const limit = ROWS_PER_MANIFEST_MAX * names.length;

    await view.#fetchManifests(names);
    const tags = await view.#scan(
      keys.TAGS_BY_MANIFEST.under(first.repo, first.digest),
      keys.TAGS_BY_MANIFEST.under(last.repo, last.digest),
      limit,
    );
    // Each repository is searched for attachment tags. The first and the last may have far more tags than this page.
    const inner = [...new Set(names.map(({ repo }) => repo))].slice(1, -1);
    const [from, to] = [inner[0], inner.at(-1)];
    if (tags.length > 0 && from !== undefined && to !== undefined) {
      await view.#scan(keys.TAGS.under(from), keys.TAGS.under(to), limit);
    }
    const tagRows = tags.map(({ key }) =>
      keys.registerRow({ kind: "tag", repo: keys.repositoryPart(key, 0), tag: keys.tagPart(key, 2) }),
    );
    await view.#fetch(tagRows.filter((key) => view.#cachedRows(spanOfRow(key)) === undefined));
    for (const spanOf of [keys.REFERRERS.under, keys.BLOB_REGISTERS.under]) {
      await view.#scan(spanOf(first.repo), spanOf(last.repo), limit);
    }
    return view;
  }

  /** Prefetches only what `RepositoryGraph.linked` reads. */
  static async ofManifests(store: Store, names: readonly ManifestName[]): Promise<View> {
    const view = new PrefetchedView(store);
    await view.#fetchManifests(names);
    return view;
  }

  async get(key: keys.Key): Promise<Uint8Array | undefined> {
    const pause = this.#store.yieldIfDue();
    if (pause !== undefined) await pause;
    if (this.#values.has(key)) return this.#values.get(key);
    const cached = this.#cachedRows(spanOfRow(key));
    return cached === undefined ? await this.#store.get(key) : cached[0]?.value;
  }

  async *rows(span: keys.KeySpan, options: RowsOptions = {}): AsyncIterable<Row> {
    const cached = options.reverse === true ? undefined : this.#cachedRows(span);
    yield* cached?.slice(0, options.limit) ?? this.#store.rows(span, options);
  }

  #cachedRows({ from, to }: keys.KeySpan): readonly Row[] | undefined {
    const range = this.#ranges.find((one) => one.from <= from && to <= one.to);
    return range?.rows.slice(countBefore(range, from), countBefore(range, to));
  }

  async #fetchManifests(names: readonly ManifestName[]): Promise<void> {
    const links = await this.#fetch(names.map((name) => keys.registerRow({ kind: "manifest", ...name })));
    await this.#fetch(names.filter((_, index) => isSmall(links[index])).map(({ digest }) => keys.CONTENTS.row(digest)));
  }

  async #fetch(rowKeys: readonly keys.Key[]): Promise<readonly (Uint8Array | undefined)[]> {
    const values = await this.#store.getMany(rowKeys);
    for (const [index, key] of rowKeys.entries()) this.#values.set(key, values[index]);
    return values;
  }

  async #scan({ from }: keys.KeySpan, { to }: keys.KeySpan, limit: number): Promise<readonly Row[]> {
    const rows = (await Array.fromAsync(this.#store.groups({ from, to }, { limit }))).flat();
    if (rows.length === limit) return [];
    this.#ranges.push({ from, to, rows: rows.map((row) => ({ ...row, name: keys.keyOf(row.key) })) });
    return rows;
  }
}

function spanOfRow(key: keys.Key): keys.KeySpan {
  return { from: key, to: keys.justAfter(key) };
}

/** A binary search. */
function countBefore({ rows }: Range, key: keys.Key): number {
  let [low, high] = [0, rows.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((rows[middle]?.name ?? key) < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Only small manifests are prefetched: a page of large ones would take a gibibyte. */
function isSmall(link: Uint8Array | undefined): boolean {
  const value = link === undefined ? undefined : winnerOf(decodeRegister(link))?.value;
  return value?.kind === "manifest" && value.size <= MANIFEST_INLINE_BYTES_MAX;
}
