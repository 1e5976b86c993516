/** The lists of images in use, in memory, for the synchronous reads of retention and placement. */

import type { Region } from "../../../shared/cluster/identity.ts";
import { Listeners } from "../../../shared/collections/listeners.ts";
import type { Collection } from "../../../shared/crdt/document.ts";
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import {
  distinctImages,
  IN_USE_REPORTS,
  IN_USE_SHARDS,
  type ListedImage,
  listOfShard,
  shardNames,
} from "../../../shared/crdt/in-use.ts";
import { isFutureDated } from "../../../shared/future-dated.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import type { Clock } from "../../ports/clock.ts";
import { DocumentView } from "../../storage/documents/document-view.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

/** Six missed reports of the CronJob. */
const SILENT_MS = 30 * 60 * 1000;

type ViewOf<Stored> = Stored extends Collection<infer Value> ? DocumentView<Value> : never;

/** The union of a list's concurrent versions, which may name different regions. */
export type ListContents = {
  readonly regions: ReadonlySet<Region>;
  readonly images: readonly ListedImage[];
  readonly byRepository: ReadonlyMap<RepositoryName, readonly ListedImage[]>;
  readonly names: ReadonlyMap<RepositoryName, ReadonlySet<Tag | Digest>>;
  /** The names of its stored shards. */
  readonly shards: readonly string[];
};

export type LastReport = {
  readonly region: Region;
  /** Those of the list's machines, sorted. Empty if they are unknown. */
  readonly platforms: readonly string[];
  readonly foreign: number;
  readonly denied: number;
  readonly atMs: number;
};

/** `platforms` is empty if the list names none, and `undefined` while its images have arrived without their report. */
export type ImageUse = { readonly region: Region; readonly platforms: readonly string[] | undefined };

export class InUseLists {
  readonly #clock: Clock;
  readonly #shards: ViewOf<typeof IN_USE_SHARDS>;
  readonly #reports: ViewOf<typeof IN_USE_REPORTS>;
  readonly #contents = new Map<string, ListContents>();
  readonly #listeners = new Listeners<[repos: ReadonlySet<RepositoryName>]>();
  /** Those of each list, as the listeners know them. */
  #platforms: ReadonlyMap<string, string | undefined> = new Map();

  private constructor(shards: ViewOf<typeof IN_USE_SHARDS>, reports: ViewOf<typeof IN_USE_REPORTS>, clock: Clock) {
    this.#clock = clock;
    this.#shards = shards;
    this.#reports = reports;
    this.#reload(shards.all().map(({ name }) => name));
    shards.onChange((names) => this.#reload([...names]));
    reports.onChange(() => this.#reload([]));
  }

  static async open(metadata: Metadata, clock: Clock): Promise<InUseLists> {
    const shards = await DocumentView.open(metadata, IN_USE_SHARDS);
    return new InUseLists(shards, await DocumentView.open(metadata, IN_USE_REPORTS), clock);
  }

  /** The lists that have images, by name. */
  get contents(): ReadonlyMap<string, ListContents> {
    return this.#contents;
  }

  /** Returns the names of the lists that have been reported, sorted. */
  reported(): readonly string[] {
    return [...new Set([...this.#contents.keys(), ...this.#reports.all().map(({ name }) => name)])].toSorted();
  }

  lastReport(list: string): LastReport | undefined {
    const versions = this.#reports.get(list)?.versions.filter(({ value }) => value !== undefined) ?? [];
    // The list unites the images of concurrent reports, so it needs the platforms of each.
    const named = versions.map(({ value }) => value?.platforms ?? []);
    const platforms = named.some(({ length }) => length === 0) ? [] : [...new Set(named.flat())].toSorted();
    const [winner] = versions;
    return winner?.value && { ...winner.value, platforms, atMs: wallMsOf(winner.hlc) };
  }

  /** Returns the earliest time at which the list may last have been reported: 0 if a wrong clock has dated that. */
  reportedMs(list: string): number | undefined {
    const atMs = this.lastReport(list)?.atMs;
    return atMs !== undefined && isFutureDated(atMs, this.#clock.wallMs()) ? 0 : atMs;
  }

  /** Returns the list whose last report is the oldest. What was pulled since then may be running, and be in no list. */
  oldestReport(): { readonly list: string; readonly atMs: number } | undefined {
    const reports = this.reported().map((list) => ({ list, atMs: this.reportedMs(list) }));
    return reports
      .flatMap(({ list, atMs }) => (atMs === undefined ? [] : { list, atMs }))
      .toSorted((left, right) => left.atMs - right.atMs)[0];
  }

  isSilent(list: string, nowMs: number): boolean {
    return nowMs - (this.reportedMs(list) ?? nowMs) > SILENT_MS;
  }

  /** Returns the repository's tags and digests that are in any list. */
  namesIn(repo: RepositoryName): ReadonlySet<Tag | Digest> {
    return new Set(this.#contents.values().flatMap(({ names }) => names.get(repo) ?? []));
  }

  /** Returns where the lists that have any of these names run them. */
  usesOf(repo: RepositoryName, wanted: readonly (Tag | Digest)[]): readonly ImageUse[] {
    return [...this.#contents].flatMap(([list, { names, regions }]) => {
      if (!wanted.some((name) => names.get(repo)?.has(name) === true)) return [];
      const platforms = this.lastReport(list)?.platforms;
      return [...regions].map((region) => ({ region, platforms }));
    });
  }

  /** Calls `listener` after each report or removal, with the repositories whose images it may have changed. */
  readonly onChange = this.#listeners.add;

  #reload(changedShards: readonly string[]): void {
    const changed = new Set<RepositoryName>();
    for (const list of new Set(changedShards.map(listOfShard))) {
      const [before, after] = [this.#contents.get(list), this.#read(list)];
      if (after.images.length === 0) this.#contents.delete(list);
      else this.#contents.set(list, after);
      const describe = (contents: ListContents | undefined, repo: RepositoryName): string =>
        JSON.stringify([[...(contents?.regions ?? [])], contents?.byRepository.get(repo)]);
      for (const repo of new Set(after.names.keys()).union(before?.names ?? new Set<RepositoryName>())) {
        if (describe(before, repo) !== describe(after, repo)) changed.add(repo);
      }
    }
    // A list's platforms decide which parts of its images its region keeps.
    const platforms = new Map(this.#contents.keys().map((list) => [list, this.lastReport(list)?.platforms.join()]));
    for (const [list, { names }] of this.#contents) {
      if (platforms.get(list) !== this.#platforms.get(list)) for (const repo of names.keys()) changed.add(repo);
    }
    this.#platforms = platforms;
    this.#listeners.notify(changed);
  }

  #read(list: string): ListContents {
    const documents = shardNames(list).flatMap((name) => this.#shards.get(name) ?? []);
    const values = documents.flatMap(({ versions }) => versions.flatMap(({ value }) => value ?? []));
    const stored = values.flatMap((value) => value.images);
    const names = new Map<RepositoryName, Set<Tag | Digest>>();
    for (const { repo, tag, digest, index } of stored) {
      for (const name of [tag, digest, index]) if (name !== undefined) names.getOrInsert(repo, new Set()).add(name);
    }
    const images = distinctImages(stored);
    const byRepository = Map.groupBy(images, ({ repo }) => repo);
    const regions = new Set(values.map(({ region }) => region));
    return { regions, images, byRepository, names, shards: documents.map(({ name }) => name) };
  }
}
