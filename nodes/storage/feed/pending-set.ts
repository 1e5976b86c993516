/**
 * The manifests that a feed subscriber has received but not finished processing. They are stored on disk, so the set is
 * unbounded. Edits are buffered until the next checkpoint, and commit atomically with the subscriber's cursor.
 */
import type { Kv } from "../../ports/kv.ts";
import * as keys from "../schema/keys.ts";
import type { LocalWriter, ManifestPosition } from "./checkpoint.ts";

type Edit = { readonly isPending: boolean };

/** `size` is the number of rows after `write`. Call `confirm` once that is durable. */
export type PendingFlush = {
  readonly size: number;
  readonly write: (writer: LocalWriter) => void;
  readonly confirm: () => void;
};

export class PendingSet {
  /** Only the keys matter, so the rows are read without their checksums. */
  readonly #kv: Kv;
  readonly #subscriber: string;
  readonly #edits = new Map<keys.Key, Edit>();
  #storedSize: number | undefined;

  constructor(kv: Kv, subscriber: string, storedSize: number | undefined) {
    this.#kv = kv;
    this.#subscriber = subscriber;
    this.#storedSize = storedSize;
  }

  /** The size at the last checkpoint. */
  get storedSize(): number {
    return this.#storedSize ?? 0;
  }

  get unsavedEdits(): number {
    return this.#edits.size;
  }

  /** May be false for an empty set until the next checkpoint. */
  get isKnownEmpty(): boolean {
    return this.#storedSize === 0 && !this.#edits.values().some(({ isPending }) => isPending);
  }

  add({ repo, digest }: ManifestPosition): void {
    this.#edits.set(keys.PENDING_IMAGES.row(this.#subscriber, repo, digest), { isPending: true });
  }

  delete({ repo, digest }: ManifestPosition): void {
    const key = keys.PENDING_IMAGES.row(this.#subscriber, repo, digest);
    if (this.#storedSize !== 0 || this.#edits.has(key)) this.#edits.set(key, { isPending: false });
  }

  /** Returns a sorted, possibly empty page, and the cursor of the next page if there is one. */
  async page(
    after: ManifestPosition | undefined,
    limit: number,
  ): Promise<{ readonly names: readonly ManifestPosition[]; readonly next: ManifestPosition | undefined }> {
    const all = keys.PENDING_IMAGES.under(this.#subscriber);
    const from =
      after === undefined
        ? all.from
        : keys.justAfter(keys.PENDING_IMAGES.row(this.#subscriber, after.repo, after.digest));
    // Copied first, because a checkpoint during the read moves edits into rows that the read does not see.
    const edits = new Map(this.#edits.entries().filter(([key]) => key >= from));
    const stored = this.#storedSize === 0 ? [] : await Array.fromAsync(this.#storedKeys({ ...all, from }, { limit }));
    const first = [...new Set([...stored, ...edits.keys()])].toSorted().slice(0, limit);
    const last = first[limit - 1];
    return {
      names: first.filter((key) => edits.get(key)?.isPending !== false).map(nameOf),
      next: last === undefined ? undefined : nameOf(last),
    };
  }

  /** Snapshots the edits so far for writing. Only one flush may run at a time. */
  async prepareFlush(): Promise<PendingFlush> {
    const edits = [...this.#edits];
    const before = this.#storedSize ?? (await this.#countRows());
    const rows =
      before === 0 || edits.length === 0 ? [] : await this.#kv.getMany(edits.map(([key]) => keys.bytesOf(key)));
    const forget = ([key, edit]: [keys.Key, Edit]): void => {
      if (this.#edits.get(key) === edit) this.#edits.delete(key);
    };
    const { changed = [], same = [] } = Object.groupBy(edits, ([, { isPending }], index) =>
      isPending === (rows[index] !== undefined) ? "same" : "changed",
    );
    this.#storedSize = before;
    for (const edit of same) forget(edit);
    const size = changed.reduce((sum, [, { isPending }]) => sum + (isPending ? 1 : -1), before);
    return {
      size,
      write: (writer) => {
        for (const [key, { isPending }] of changed) {
          if (isPending) writer.putLocal(key, new Uint8Array());
          else writer.deleteLocal(key);
        }
      },
      confirm: () => {
        this.#storedSize = size;
        for (const edit of changed) forget(edit);
      },
    };
  }

  async #countRows(): Promise<number> {
    let count = 0;
    for await (const _ of this.#storedKeys(keys.PENDING_IMAGES.under(this.#subscriber))) count += 1;
    return count;
  }

  async *#storedKeys({ from, to }: keys.KeySpan, options: { limit?: number } = {}): AsyncGenerator<keys.Key, void> {
    for await (const group of this.#kv.entries({ from: keys.bytesOf(from), to: keys.bytesOf(to), ...options })) {
      for (const { key } of group) yield keys.keyOf(key);
    }
  }
}

function nameOf(key: keys.Key): ManifestPosition {
  const bytes = keys.bytesOf(key);
  return { repo: keys.repositoryPart(bytes, 1), digest: keys.digestPart(bytes, 2) };
}
