/**
 * The log behind the image feed. A batch appends its own changes, so no crash can lose one. Changes are numbered
 * separately on each node; a *position* is the number of changes before it.
 */
import { bufferOf } from "../../../shared/encoding/bytes.ts";
import { invariant } from "../../../shared/invariant.ts";
import type { Overlay, View } from "../rows/view.ts";
import { unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import { decodeNumber, encodeNumber } from "../schema/rows.ts";
import { changesIn, type ImageChange } from "./image-changes.ts";

const ROW_CHANGES_MAX = 256;
/** Pages are large, to amortize a subscriber's fixed cost for each: most changes concern blobs, and are cheap. */
const PAGE_CHANGES_MAX = 4_096;
/** The most manifest changes in a page. Must be at least the size of a row. */
const PAGE_MANIFESTS_MAX = ROW_CHANGES_MAX;
/** The latest changes stay in memory, where all subscribers that keep up read them. */
const RECENT_CHANGES_MAX = 8_192;

export type ChangePage = { readonly changes: readonly ImageChange[]; readonly end: number };

export class ChangeLog {
  readonly #store: View;
  readonly #listeners = new Set<(changes: readonly ImageChange[]) => void>();
  /** The latest rows, by the position before each. */
  readonly #recent = new Map<number, readonly ImageChange[]>();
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

  /** Calls `listener` when changes are durable, before their transactions resolve. */
  onAppended(listener: (changes: readonly ImageChange[]) => void): void {
    this.#listeners.add(listener);
  }

  /** Adds the changes of a batch to it. Returns the function to call once it is durable. */
  append(batch: Overlay): () => void {
    const changes = changesIn(batch.written());
    if (changes.length === 0) return () => {};
    const parts = new Map<number, readonly ImageChange[]>();
    for (let at = 0; at < changes.length; at += ROW_CHANGES_MAX) {
      const part = changes.slice(at, at + ROW_CHANGES_MAX);
      parts.set(this.#head + at, part);
      batch.put(keys.CHANGES.row(this.#head + at + part.length), Buffer.from(JSON.stringify(part)));
    }
    batch.put(keys.FEED_HEAD, encodeNumber(this.#head + changes.length));
    return () => {
      this.#head += changes.length;
      for (const [position, part] of parts) this.#recent.set(position, part);
      this.forgetBefore(this.#head - RECENT_CHANGES_MAX);
      for (const listener of this.#listeners) listener(changes);
    };
  }

  /** Frees the memory of earlier changes. Their rows stay. */
  forgetBefore(position: number): void {
    for (const start of this.#recent.keys()) {
      if (start >= position) return;
      this.#recent.delete(start);
    }
  }

  /** Reads on from a position before the head. Returns `undefined` when the next changes are missing or damaged. */
  async read(position: number): Promise<ChangePage | undefined> {
    const upto = Math.min(this.#head, position + PAGE_CHANGES_MAX);
    const changes = await unlessDamaged(pageOf(this.#partsBetween(position, upto)));
    return changes === undefined || changes.length === 0 ? undefined : { changes, end: position + changes.length };
  }

  /** Yields the changes of each row, and ends at a gap. */
  async *#partsBetween(from: number, upto: number): AsyncGenerator<readonly ImageChange[], void> {
    let position = from;
    for (let part = this.#recent.get(position); part !== undefined; part = this.#recent.get(position)) {
      position += part.length;
      if (position > upto) return;
      yield part;
    }
    if (position > from) return;
    for await (const { key, value } of this.#store.rows(keys.changesBetween(position, upto))) {
      const part: unknown = JSON.parse(bufferOf(value).toString("utf8"));
      invariant(isChangeList(part), "a row of the change log holds changes");
      position += part.length;
      if (keys.seqOf(key) !== position) return;
      yield part;
    }
  }
}

async function pageOf(parts: AsyncIterable<readonly ImageChange[]>): Promise<readonly ImageChange[]> {
  const changes: ImageChange[] = [];
  let manifests = 0;
  for await (const part of parts) {
    manifests += part.filter(({ kind }) => kind === "manifest" || kind === "verdict").length;
    if (manifests > PAGE_MANIFESTS_MAX) break;
    changes.push(...part);
  }
  return changes;
}

/**
 * Records that this boot maintains the log. The cursors are dropped unless `lastBoot` did too: an older release may
 * have run in between. `lastBoot` is `undefined` for a store that was restored, copied or has lost rows.
 * @returns whether the rows that older releases do not maintain are up to date.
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

/** The row's checksum was verified, so the items need no validation. */
function isChangeList(value: unknown): value is readonly ImageChange[] {
  return Array.isArray(value);
}
