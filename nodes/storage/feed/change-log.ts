/**
 * The log behind the image feed. A batch appends its own changes, so no crash can lose one. Changes are numbered on each
 * node by itself; a *position* is the number of changes before it.
 */
import { bufferOf } from "../../../shared/encoding/bytes.ts";
import { invariant } from "../../../shared/invariant.ts";
import type { Overlay, View } from "../rows/view.ts";
import { unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import { decodeNumber, encodeNumber } from "../schema/rows.ts";
import { changesIn, type ImageChange } from "./image-changes.ts";

const PAGE_CHANGES = 256;

export type ChangePage = { readonly changes: readonly ImageChange[]; readonly end: number };

export class ChangeLog {
  readonly #store: View;
  readonly #listeners = new Set<(changes: readonly ImageChange[]) => void>();
  #head: number;

  private constructor(store: View, head: number) {
    this.#store = store;
    this.#head = head;
  }

  static async open(store: View): Promise<ChangeLog> {
    return new ChangeLog(store, (await readNumber(store, keys.FEED_HEAD)) ?? 0);
  }

  /** The position after the last durable change. */
  get head(): number {
    return this.#head;
  }

  /** Calls `listener` when changes are durable, before their transactions are answered. */
  onAppended(listener: (changes: readonly ImageChange[]) => void): void {
    this.#listeners.add(listener);
  }

  /** Adds the changes of a batch to it. Returns the function to call once it is durable. */
  append(batch: Overlay): () => void {
    const changes = changesIn(batch.written());
    if (changes.length === 0) return () => {};
    for (let at = 0; at < changes.length; at += PAGE_CHANGES) {
      const part = changes.slice(at, at + PAGE_CHANGES);
      batch.put(keys.changesRow(this.#head + at + part.length), Buffer.from(JSON.stringify(part)));
    }
    batch.put(keys.FEED_HEAD, encodeNumber(this.#head + changes.length));
    return () => {
      this.#head += changes.length;
      for (const listener of this.#listeners) listener(changes);
    };
  }

  /** Reads on from a position before the head. Returns `undefined` when the next changes are missing or damaged. */
  async read(position: number): Promise<ChangePage | undefined> {
    const changes: ImageChange[] = [];
    const span = keys.changesBetween(position, Math.min(this.#head, position + PAGE_CHANGES));
    const rows = await unlessDamaged(Array.fromAsync(this.#store.rows(span)));
    for (const { key, value } of rows ?? []) {
      const part: unknown = JSON.parse(bufferOf(value).toString("utf8"));
      invariant(isChangeList(part), "a row of the change log holds changes");
      changes.push(...part);
      if (keys.seqOf(key) !== position + changes.length) return undefined;
    }
    return changes.length === 0 ? undefined : { changes, end: position + changes.length };
  }
}

/**
 * Records that this start keeps the log. The cursors are dropped unless `lastBoot` did too: an older release may have run
 * in between. It is `undefined` for a store that was restored, copied or has lost rows.
 * @returns whether the rows that older releases do not keep are up to date.
 */
export async function resumeChangeLog(rows: Overlay, lastBoot: number | undefined, boot: number): Promise<boolean> {
  const [logged, head] = [await readNumber(rows, keys.FEED_BOOT), await readNumber(rows, keys.FEED_HEAD)];
  const isResumed = lastBoot !== undefined && logged === lastBoot && head !== undefined;
  if (!isResumed) rows.delete(keys.FEED_CURSORS);
  rows.put(keys.FEED_BOOT, encodeNumber(boot));
  rows.put(keys.FEED_HEAD, encodeNumber(head ?? 0));
  return isResumed;
}

async function readNumber(view: View, key: keys.Key): Promise<number | undefined> {
  const row = await unlessDamaged(view.get(key));
  return row === undefined ? undefined : decodeNumber(row);
}

/** The checksum of the row vouches for the items. */
function isChangeList(value: unknown): value is readonly ImageChange[] {
  return Array.isArray(value);
}
