/**
 * Sums this node's blobs by kind. It keeps a sum for each *range* of digests, and counts again only the ranges that the
 * change log has touched. So it needs no row for each blob, and a push only adds a few names to sets in memory.
 *
 * The sums outlast a clean stop. Everything is counted at the first request, after any other stop, after very many
 * changes, and when the placement has changed.
 */
import type { Digest } from "../../../shared/oci/digest.ts";
import type { ImageChange } from "../../storage/feed/image-changes.ts";
import { storedBlobPages } from "../../storage/gc/tables.ts";
import { findUnindexed, partsKeptBy, referencedAmong } from "../../storage/gc/unindexed-parts.ts";
import { formatManifestName } from "../../storage/images/images.ts";
import type { ManifestName, SizedBlob } from "../../storage/images/repository-graph.ts";
import { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import type { BlobRow } from "../../storage/schema/rows.ts";
import { createTableScan, type GcDeps } from "./gc-deps.ts";
import { isLazyCopy } from "./surplus.ts";

/** `sha256:` and three digits, which gives 4,096 ranges. */
const RANGE_NAME_LENGTH = 10;
/** Bounds the manifests in memory. So many changes have touched nearly every range anyway. */
const MANIFESTS_MAX = 10_000;
const PAGE_BLOBS = 256;

const NO_BYTES = { requiredBytes: 0, cacheBytes: 0, trashBytes: 0, uploadBytes: 0, inlineBytes: 0 };
/** Each blob is of one of the first four kinds. `inlineBytes` is the part of all that is in the metadata. */
export type BlobBytes = typeof NO_BYTES;

type Tally = {
  /** The placement that told required copies from cached ones. Empty on a node that evicts nothing. */
  readonly placement: string;
  readonly sums: Map<string, BlobBytes>;
  readonly staleRanges: Set<string>;
  /** Manifests whose parts have yet to be marked as stale. */
  readonly changed: Map<string, ManifestName>;
  /** By manifest; see `unindexed-parts.ts`. */
  readonly unindexed: Map<string, readonly Digest[]>;
};

type SavedTally = Pick<Tally, "placement"> & {
  readonly sums: readonly (readonly [string, BlobBytes])[];
  readonly staleRanges: readonly string[];
  readonly changed: readonly (readonly [string, ManifestName])[];
  readonly unindexed: readonly (readonly [string, readonly Digest[]])[];
};

export class BlobTotals {
  readonly #deps: GcDeps;
  #tally: Tally | undefined;
  #isCounting = false;

  constructor(deps: GcDeps) {
    this.#deps = deps;
    const saved = deps.feed.persistUntilChanged("blob totals", () =>
      this.#tally === undefined || this.#isCounting ? undefined : toSaved(this.#tally),
    );
    this.#tally = saved && fromSaved(saved);
    deps.metadata.changeLog.onAppended((changes) => this.#note(changes));
    deps.inUse.onChange((repos) => {
      if (repos.size > 0 && this.#tally?.placement !== "") this.#tally = undefined;
    });
  }

  /** Calls must not overlap. */
  async count(): Promise<BlobBytes> {
    const placement = this.#placement();
    const kept = this.#tally?.placement === placement ? this.#tally : undefined;
    const tally = kept ?? fromSaved({ placement, sums: [], staleRanges: [], changed: [], unindexed: [] });
    [this.#tally, this.#isCounting] = [tally, true];
    try {
      await (kept === undefined ? this.#countAll(tally) : this.#countChanges(tally));
      if (this.#placement() !== placement || tally.unindexed.size > MANIFESTS_MAX) this.#tally = undefined;
    } catch (cause) {
      this.#tally = undefined;
      throw cause;
    } finally {
      this.#isCounting = false;
    }
    return tally.sums.values().reduce(add, NO_BYTES);
  }

  #placement(): string {
    const { directory, placement } = this.#deps;
    return directory.peers().length > 0 ? placement.map.version : "";
  }

  /** The log also names each part that a manifest has stopped referencing. */
  #note(changes: readonly ImageChange[]): void {
    const tally = this.#tally;
    if (tally === undefined) return;
    for (const { kind, repo, digest } of changes) {
      if (kind !== "verdict") tally.staleRanges.add(rangeOf(digest));
      if (kind === "manifest") tally.changed.set(formatManifestName({ repo, digest }), { repo, digest });
    }
    if (tally.changed.size > MANIFESTS_MAX) this.#tally = undefined;
  }

  async #countAll(tally: Tally): Promise<void> {
    const names = await findUnindexed(createTableScan(this.#deps, this.#deps.workers.signal));
    for (const name of names) await this.#readParts(tally, name);
    await this.#markChangedParts(tally);
    await this.#countRanges(tally, [""]);
  }

  async #countChanges(tally: Tally): Promise<void> {
    await this.#markChangedParts(tally);
    await this.#countRanges(tally, [...tally.staleRanges]);
  }

  async #markChangedParts(tally: Tally): Promise<void> {
    const names = [...tally.changed.values()];
    tally.changed.clear();
    for (const name of names) await this.#readParts(tally, name);
    // A tag or an index decides where all blobs of its image belong.
    for await (const images of this.#deps.placement.images.affectedBy(tally.placement === "" ? [] : names)) {
      for (const { digest } of images.flatMap(({ blobs }) => blobs)) tally.staleRanges.add(rangeOf(digest));
    }
  }

  async #readParts(tally: Tally, name: ManifestName): Promise<void> {
    const { metadata, workers } = this.#deps;
    workers.signal.throwIfAborted();
    const key = formatManifestName(name);
    const { all, unindexed } = await partsKeptBy(metadata.bulkReads, name);
    for (const digest of [...all, ...(tally.unindexed.get(key) ?? [])]) tally.staleRanges.add(rangeOf(digest));
    if (unindexed.length === 0) tally.unindexed.delete(key);
    else tally.unindexed.set(key, unindexed);
  }

  /** Counts the blobs whose digests begin with each of `prefixes`, which include all stale ranges. */
  async #countRanges(tally: Tally, prefixes: readonly string[]): Promise<void> {
    const tableScan = createTableScan(this.#deps, this.#deps.workers.signal);
    const unindexed = new Set(tally.unindexed.values().flatMap((parts) => parts));
    tally.staleRanges.clear();
    await this.#deps.unnamed.update();
    for (const prefix of prefixes) {
      tally.sums.delete(prefix);
      for await (const page of storedBlobPages(tableScan, prefix, PAGE_BLOBS)) {
        await this.#countPage(tally, page, unindexed);
      }
    }
  }

  async #countPage(
    tally: Tally,
    page: readonly (SizedBlob & BlobRow)[],
    unindexed: ReadonlySet<Digest>,
  ): Promise<void> {
    const { metadata, blobs, unnamed } = this.#deps;
    // Uploads are looked up before references, so that a push that ends in between does not count as trash.
    const stored = page.map((blob) => ({ ...blob, isUpload: unnamed.has(blob.digest) }));
    const referenced = await referencedAmong(
      metadata.bulkReads,
      stored.map(({ digest }) => digest),
    );
    for (const { digest, size, isInline, isUpload } of stored) {
      const range = rangeOf(digest);
      // The log does not show when these two states end.
      if (isUpload || blobs.lost.has(digest)) tally.staleRanges.add(range);
      if (blobs.lost.has(digest)) continue;
      const isNeeded = referenced.has(digest) || unindexed.has(digest) || (await this.#isManifest(digest));
      const unneededKind = isUpload ? "uploadBytes" : "trashBytes";
      const sum = tally.sums.getOrInsertComputed(range, () => ({ ...NO_BYTES }));
      sum[isNeeded ? await this.#neededKind(tally, { digest, size }) : unneededKind] += size;
      if (isInline) sum.inlineBytes += size;
    }
  }

  /** A manifest that was also uploaded as a blob keeps that blob until both are collected. */
  async #isManifest(digest: Digest): Promise<boolean> {
    return (await new MetadataReader(this.#deps.metadata.bulkReads).contentRow(digest)) !== undefined;
  }

  async #neededKind({ placement }: Tally, blob: SizedBlob): Promise<keyof BlobBytes> {
    return placement !== "" && (await isLazyCopy(this.#deps, blob)) ? "cacheBytes" : "requiredBytes";
  }
}

function rangeOf(digest: Digest): string {
  return digest.slice(0, RANGE_NAME_LENGTH);
}

function add(left: BlobBytes, right: BlobBytes): BlobBytes {
  return {
    requiredBytes: left.requiredBytes + right.requiredBytes,
    cacheBytes: left.cacheBytes + right.cacheBytes,
    trashBytes: left.trashBytes + right.trashBytes,
    uploadBytes: left.uploadBytes + right.uploadBytes,
    inlineBytes: left.inlineBytes + right.inlineBytes,
  };
}

function toSaved({ placement, sums, staleRanges, changed, unindexed }: Tally): SavedTally {
  return {
    placement,
    sums: [...sums],
    staleRanges: [...staleRanges],
    changed: [...changed],
    unindexed: [...unindexed],
  };
}

function fromSaved({ placement, sums, staleRanges, changed, unindexed }: SavedTally): Tally {
  const manifests = { changed: new Map(changed), unindexed: new Map(unindexed) };
  return { placement, sums: new Map(sums), staleRanges: new Set(staleRanges), ...manifests };
}
