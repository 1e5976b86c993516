/**
 * The bytes that count against one quota: every digest once, however many manifests name it. A row for each manifest
 * lists what it was counted with, which makes counting idempotent, and outlasts the manifest's bytes.
 *
 * Edits stay in memory until the image feed saves them with its cursor, so a push waits for no further write.
 */
import { OneAtATime } from "../../../shared/collections/one-at-a-time.ts";
import { bufferOf } from "../../../shared/encoding/bytes.ts";
import { type Digest, isDigest } from "../../../shared/oci/digest.ts";
import type { ManifestName } from "../images/repository-graph.ts";
import type { Store } from "../rows/view.ts";
import { DamagedRowError } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import { storedParts } from "./quota-parts.ts";

export type LedgerSummary = {
  /** Names its rows, and is never used again. */
  readonly id: string;
  /** Stands for the repositories that it covers. */
  readonly scope: string;
  readonly usedBytes: number;
  /** Until then, `usedBytes` is a lower bound. */
  readonly isBuilt: boolean;
};

type Count = { size: number; references: number };

export class QuotaLedger {
  readonly id: string;
  readonly scope: string;
  /** Callers of the methods take turns here. */
  readonly queue = new OneAtATime();
  /** Unsaved rows, as text. The empty text deletes a row. */
  readonly edits = new Map<keys.Key, string>();
  usedBytes: number;
  isBuilt: boolean;
  /** One of its rows could not be read, so it has to be replaced. */
  isDamaged = false;
  /** The position in the change log up to which requests have brought it, ahead of the feed. */
  position = 0;
  readonly #store: Store;

  constructor(store: Store, { id, scope, usedBytes, isBuilt }: LedgerSummary) {
    this.#store = store;
    this.id = id;
    this.scope = scope;
    this.usedBytes = usedBytes;
    this.isBuilt = isBuilt;
  }

  /** Returns the sizes of those digests that are counted. */
  async sizesOf(digests: readonly Digest[]): Promise<Map<Digest, number>> {
    const counts = [...(await this.#countsOf(digests))].filter(([, { references }]) => references > 0);
    return new Map(counts.map(([digest, { size }]) => [digest, size]));
  }

  /** Counts a few distinct manifests as they are stored now. */
  async count(names: readonly ManifestName[]): Promise<void> {
    const rows = names.map(({ repo, digest }) => keys.quotaManifestRow(this.id, repo, digest));
    const [before, now] = await Promise.all([this.#read(rows), storedParts(this.#store, names)]);
    const released = before.flatMap((text) => text.split(" ").filter(isDigest));
    const counts = await this.#countsOf([...released, ...now.flat().map(({ digest }) => digest)]);

    // Nothing is awaited from here on, so a checkpoint has all of these edits or none.
    const changed = new Map<Digest, Count>();
    const countOf = (digest: Digest): Count =>
      changed.getOrInsert(digest, { size: 0, references: 0, ...counts.get(digest) });
    for (const digest of released) countOf(digest).references -= 1;
    for (const { digest, size, isMeasured } of now.flat()) {
      const count = countOf(digest);
      if (count.references === 0 || isMeasured) count.size = size;
      count.references += 1;
    }
    for (const [digest, count] of counts) this.#replace(digest, count, countOf(digest));
    for (const [index, key] of rows.entries()) {
      const text = (now[index] ?? []).map(({ digest }) => digest).join(" ");
      if (text !== before[index]) this.edits.set(key, text);
    }
  }

  /** Corrects the size of a blob that was counted before its bytes were here. */
  async resize(digest: Digest, size: number): Promise<void> {
    for (const count of (await this.#countsOf([digest])).values()) this.#replace(digest, count, { ...count, size });
  }

  #replace(digest: Digest, before: Count, now: Count): void {
    this.usedBytes += (now.references > 0 ? now.size : 0) - before.size;
    if (textOf(now) !== textOf(before)) this.edits.set(keys.quotaPartRow(this.id, digest), textOf(now));
  }

  async #countsOf(digests: readonly Digest[]): Promise<ReadonlyMap<Digest, Count>> {
    const distinct = [...new Set(digests)];
    const texts = await this.#read(distinct.map((digest) => keys.quotaPartRow(this.id, digest)));
    return new Map(
      distinct.map((digest, index) => {
        const [size = 0, references = 0] = texts[index]?.split(" ").map(Number) ?? [];
        return [digest, { size, references }];
      }),
    );
  }

  async #read(wanted: readonly keys.Key[]): Promise<readonly string[]> {
    // Taken first, because a checkpoint during the read drops them.
    const edited = wanted.map((key) => this.edits.get(key));
    const unedited = wanted.filter((_, index) => edited[index] === undefined);
    try {
      const rows = (unedited.length === 0 ? [] : await this.#store.getMany(unedited)).values();
      return edited.map((text) => text ?? bufferOf(rows.next().value ?? new Uint8Array()).toString());
    } catch (cause) {
      if (cause instanceof DamagedRowError) this.isDamaged = true;
      throw cause;
    }
  }
}

function textOf({ size, references }: Count): string {
  return references > 0 ? `${size} ${references}` : "";
}
