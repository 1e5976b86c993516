/**
 * The bytes that count against one quota: every digest once, however many manifests reference it. A row for each
 * manifest lists the digests and sizes charged for it, which makes counting idempotent, and outlasts the manifest's
 * bytes. Edits stay in memory until the image feed saves them with its cursor, so a push waits for no further write.
 */
import { Mutex } from "../../../shared/collections/mutex.ts";
import { bufferOf } from "../../../shared/encoding/bytes.ts";
import { type Digest, isDigest } from "../../../shared/oci/digest.ts";
import type { ManifestName, SizedBlob } from "../images/repository-graph.ts";
import type { Store } from "../rows/view.ts";
import { DamagedRowError } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import { decodeBlob } from "../schema/rows.ts";
import { storedParts } from "./quota-parts.ts";

export type LedgerSummary = {
  /** The prefix of the ledger's keys. Never reused. */
  readonly id: string;
  /** Identifies the set of repositories that the ledger covers. */
  readonly scope: string;
  readonly usedBytes: number;
  /** Whether all existing manifests have been counted. Until then, `usedBytes` is a lower bound. */
  readonly isBuilt: boolean;
};

type RefCount = {
  /** The size of the stored bytes, once it is known. */
  measured: number | undefined;
  /** Reference counts by declared size, oldest first. A wrong size is dropped with the last manifest declaring it. */
  readonly references: Map<number, number>;
};

export class QuotaLedger {
  readonly id: string;
  readonly scope: string;
  /** Callers must hold this mutex around the methods. */
  readonly mutex = new Mutex();
  /** Unsaved rows, as text. The empty text deletes a row. */
  readonly edits = new Map<keys.Key, string>();
  usedBytes: number;
  isBuilt: boolean;
  /** Set when a row could not be read. The ledger must then be rebuilt. */
  isDamaged = false;
  /** Change log position up to which request handlers have updated the ledger; it may be ahead of the feed. */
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
    const counts = [...(await this.#countsOf(digests))].filter(([, { references }]) => references.size > 0);
    return new Map(counts.map(([digest, count]) => [digest, sizeOf(count)]));
  }

  /** Updates the ledger to the current state of these manifests, which must be few and distinct. */
  async count(names: readonly ManifestName[]): Promise<void> {
    const rows = names.map(({ repo, digest }) => keys.QUOTA_MANIFESTS.row(this.id, repo, digest));
    const [before, now] = await Promise.all([this.#read(rows), storedParts(this.#store, names)]);
    const released = before.flatMap((text) => parseParts(text));
    const counts = await this.#countsOf([...released, ...now.flat()].map(({ digest }) => digest));

    // Nothing is awaited from here on, so a checkpoint has all of these edits or none.
    const changed = new Map<Digest, RefCount>();
    const countOf = (digest: Digest): RefCount =>
      changed.getOrInsertComputed(digest, () => {
        const count = counts.get(digest);
        return { measured: count?.measured, references: new Map(count?.references) };
      });
    for (const { digest, size } of released) addReferences(countOf(digest), size, -1);
    for (const { digest, size, isMeasured } of now.flat()) {
      addReferences(countOf(digest), size, 1);
      if (isMeasured) countOf(digest).measured = size;
    }
    for (const [digest, count] of counts) this.#replace(digest, count, countOf(digest));
    for (const [index, key] of rows.entries()) {
      const text = (now[index] ?? []).map(({ digest, size }) => `${digest}=${size}`).join(" ");
      if (text !== before[index]) this.edits.set(key, text);
    }
  }

  /** Corrects the sizes of blobs that were counted before their bytes arrived. Each must be linked in the ledger's scope. */
  async measure(digests: readonly Digest[]): Promise<void> {
    for (const { digest, count, measured } of await this.#measurable(digests)) {
      this.#replace(digest, count, { ...count, measured });
    }
  }

  /** Marks as measured the blobs whose declared size matches the stored one, in any repository. Returns mismatches. */
  async confirmSizes(digests: readonly Digest[]): Promise<readonly Digest[]> {
    const misstated: Digest[] = [];
    for (const { digest, count, measured } of await this.#measurable(digests)) {
      if (measured === sizeOf(count)) this.#replace(digest, count, { ...count, measured });
      else misstated.push(digest);
    }
    return misstated;
  }

  async #measurable(
    digests: readonly Digest[],
  ): Promise<readonly { digest: Digest; count: RefCount; measured: number }[]> {
    const counts = [...(await this.#countsOf(digests))];
    const unsized = counts.filter(([, { references, measured }]) => references.size > 0 && measured === undefined);
    const rows =
      unsized.length === 0 ? [] : await this.#store.getMany(unsized.map(([digest]) => keys.BLOBS.row(digest)));
    return unsized.flatMap(([digest, count], index) => {
      const row = rows[index];
      return row === undefined ? [] : [{ digest, count, measured: decodeBlob(row).size }];
    });
  }

  #replace(digest: Digest, before: RefCount, now: RefCount): void {
    this.usedBytes += sizeOf(now) - sizeOf(before);
    if (formatCount(now) !== formatCount(before)) {
      this.edits.set(keys.QUOTA_PARTS.row(this.id, digest), formatCount(now));
    }
  }

  async #countsOf(digests: readonly Digest[]): Promise<ReadonlyMap<Digest, RefCount>> {
    const distinct = [...new Set(digests)];
    const texts = await this.#read(distinct.map((digest) => keys.QUOTA_PARTS.row(this.id, digest)));
    return new Map(distinct.map((digest, index) => [digest, parseCount(texts[index] ?? "")]));
  }

  async #read(wanted: readonly keys.Key[]): Promise<readonly string[]> {
    // Edits are copied first, because a checkpoint during the read drops them.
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

function addReferences({ references }: RefCount, size: number, added: number): void {
  references.set(size, (references.get(size) ?? 0) + added);
}

function sizeOf({ measured, references }: RefCount): number {
  const declared = references.entries().find(([, number]) => number > 0)?.[0];
  return declared === undefined ? 0 : (measured ?? declared);
}

/** Format: `<measured size> <declared size>=<reference count> …`. The measured size may be empty. */
function formatCount({ measured, references }: RefCount): string {
  const declared = [...references].filter(([, number]) => number > 0).map((pair) => pair.join("="));
  return declared.length === 0 ? "" : [measured ?? "", ...declared].join(" ");
}

function parseCount(text: string): RefCount {
  const [measured = "", ...declared] = text.split(" ");
  const pairs = declared.map((pair) => pair.split("="));
  return {
    measured: measured === "" ? undefined : Number(measured),
    references: new Map(pairs.map(([size, number]) => [Number(size), Number(number)])),
  };
}

function parseParts(text: string): readonly SizedBlob[] {
  const pairs = text.split(" ").map((pair) => pair.split("="));
  return pairs.flatMap(([digest = "", size]) => (isDigest(digest) ? [{ digest, size: Number(size) }] : []));
}
