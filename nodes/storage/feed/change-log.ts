/**
 * The log behind the image feed. A batch appends its own changes, so no crash can lose one. Changes are numbered
 * separately on each node; a *position* is the number of changes before it.
 */
import { Listeners } from "../../../shared/collections/listeners.ts";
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
/** Maximum manifest changes per page. Must be at least `ROW_CHANGES_MAX`. */
const PAGE_MANIFESTS_MAX = ROW_CHANGES_MAX;
/** Size of the in-memory tail of the log, which serves subscribers that are caught up. */
const RECENT_CHANGES_MAX = 8_192;

export type ChangePage = { readonly changes: readonly ImageChange[]; readonly end: number };

export class ChangeLog {
  readonly #store: View;
  readonly #listeners = new Listeners<[changes: readonly ImageChange[]]>();
  /** The latest rows, keyed by start position. */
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
  readonly onAppended = this.#listeners.add;

  /** Adds log rows for the batch's changes to the batch itself. Returns a callback to run after the commit. */
  append(batch: Overlay): () => void {
    const changes = changesIn(batch.written());
    if (changes.length === 0) return () => {};
    const chunks = new Map<number, readonly ImageChange[]>();
    for (let at = 0; at < changes.length; at += ROW_CHANGES_MAX) {
      const chunk = changes.slice(at, at + ROW_CHANGES_MAX);
      chunks.set(this.#head + at, chunk);
      batch.put(keys.CHANGES.row(this.#head + at + chunk.length), Buffer.from(JSON.stringify(chunk)));
    }
    batch.put(keys.FEED_HEAD, encodeNumber(this.#head + changes.length));
    return () => {
      this.#head += changes.length;
      for (const [position, chunk] of chunks) this.#recent.set(position, chunk);
      this.forgetBefore(this.#head - RECENT_CHANGES_MAX);
      this.#listeners.notify(changes);
    };
  }

  /** Evicts earlier changes from memory, but not from the store. */
  forgetBefore(position: number): void {
    for (const start of this.#recent.keys()) {
      if (start >= position) return;
      this.#recent.delete(start);
    }
  }

  /** Reads a page from `position`, which precedes the head. Returns `undefined` if its rows are missing or damaged. */
  async read(position: number): Promise<ChangePage | undefined> {
    const upto = Math.min(this.#head, position + PAGE_CHANGES_MAX);
    const changes = await unlessDamaged(pageOf(this.#chunksBetween(position, upto)));
    return changes === undefined || changes.length === 0 ? undefined : { changes, end: position + changes.length };
  }

  /** Yields the changes of each row, and ends at a gap. */
  async *#chunksBetween(from: number, upto: number): AsyncGenerator<readonly ImageChange[], void> {
    let position = from;
    for (let chunk = this.#recent.get(position); chunk !== undefined; chunk = this.#recent.get(position)) {
      position += chunk.length;
      if (position > upto) return;
      yield chunk;
    }
    if (position > from) return;
    for await (const { key, value } of this.#store.rows(keys.changesBetween(position, upto))) {
      const chunk: unknown = JSON.parse(bufferOf(value).toString("utf8"));
      invariant(isChangeList(chunk), "a row of the change log holds changes");
      position += chunk.length;
      if (keys.seqOf(key) !== position) return;
      yield chunk;
    }
  }
}

async function pageOf(chunks: AsyncIterable<readonly ImageChange[]>): Promise<readonly ImageChange[]> {
  const changes: ImageChange[] = [];
  let manifests = 0;
  for await (const chunk of chunks) {
    manifests += chunk.filter(({ kind }) => kind === "manifest" || kind === "verdict").length;
    if (manifests > PAGE_MANIFESTS_MAX) break;
    changes.push(...chunk);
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
