/** Loads and saves quota *ledgers* (the usage accounts of quotas), and deletes the rows of dropped ledgers. */
import { bufferOf } from "../../../shared/encoding/bytes.ts";
import { invariant } from "../../../shared/invariant.ts";
import type { Kv } from "../../ports/kv.ts";
import type { RowsFlush, SubscriberRows } from "../feed/checkpoint.ts";
import { type Store, StoredView } from "../rows/view.ts";
import { unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import { type LedgerSummary, QuotaLedger } from "./quota-ledger.ts";

const CLEANUP_BATCH_ROWS = 2_000;
const NO_LEDGERS = "[]";

export class LedgerStore implements SubscriberRows {
  readonly #kv: Kv;
  readonly #rows: Store;
  readonly #nonce: string;
  #ledgers: readonly QuotaLedger[];
  #savedJson: string;
  #created = 0;
  /** Cursor of the scan for rows of dropped ledgers; `undefined` when it is done. */
  #cleanup: { readonly from: keys.Key } | undefined = keys.QUOTA_PARTS.all;

  private constructor(kv: Kv, rows: Store, nonce: string, saved: string) {
    const summaries: unknown = JSON.parse(saved);
    invariant(isSummaryList(summaries), "the row of the quotas lists ledgers");
    this.#kv = kv;
    this.#rows = rows;
    this.#nonce = nonce;
    this.#savedJson = saved;
    this.#ledgers = summaries.map((summary) => new QuotaLedger(rows, summary));
  }

  /** The ledgers read from `rows`. `nonce` is unique to this boot, and makes new ledger ids unique. */
  static async open(kv: Kv, rows: Store, nonce: string): Promise<LedgerStore> {
    const row = await unlessDamaged(new StoredView(kv).get(keys.QUOTA_LEDGERS));
    return new LedgerStore(kv, rows, nonce, row === undefined ? NO_LEDGERS : bufferOf(row).toString());
  }

  get ledgers(): readonly QuotaLedger[] {
    return this.#ledgers;
  }

  get unsavedEdits(): number {
    return this.#ledgers.reduce((sum, { edits }) => sum + edits.size, 0);
  }

  create(scope: string): QuotaLedger {
    this.#created += 1;
    const id = `${this.#nonce}${this.#created}`;
    const ledger = new QuotaLedger(this.#rows, { id, scope, usedBytes: 0, isBuilt: false });
    this.#ledgers = [...this.#ledgers, ledger];
    return ledger;
  }

  keepOnly(ledgers: readonly QuotaLedger[]): void {
    if (ledgers.length < this.#ledgers.length) this.#cleanup = keys.QUOTA_PARTS.all;
    this.#ledgers = ledgers;
  }

  async prepareFlush(): Promise<RowsFlush> {
    const [ledgers, cleanup] = [this.#ledgers, this.#cleanup];
    const summaries = JSON.stringify(ledgers, ["id", "scope", "usedBytes", "isBuilt"]);
    const rows = ledgers.flatMap(({ edits }) => Array.from(edits, ([key, text]) => ({ edits, key, text })));
    const stale = cleanup === undefined ? [] : await this.#findStaleRows(ledgers, cleanup.from);
    const last = stale[CLEANUP_BATCH_ROWS - 1];
    return {
      hasMore: last !== undefined,
      write: (writer) => {
        if (summaries !== this.#savedJson) writer.putLocal(keys.QUOTA_LEDGERS, Buffer.from(summaries));
        for (const key of stale) writer.deleteLocal(key);
        for (const { key, text } of rows) {
          if (text === "") writer.deleteLocal(key);
          else writer.putLocal(key, Buffer.from(text));
        }
      },
      confirm: () => {
        this.#savedJson = summaries;
        if (this.#cleanup === cleanup) this.#cleanup = last === undefined ? undefined : { from: last };
        for (const { edits, key, text } of rows) if (edits.get(key) === text) edits.delete(key);
      },
    };
  }

  /** Reads only the gaps between the ledgers, and no checksums: a ledger may have been dropped for a damaged row. */
  async #findStaleRows(ledgers: readonly QuotaLedger[], start: keys.Key): Promise<readonly keys.Key[]> {
    const spans = ledgers
      .map(({ id }) => id)
      .toSorted()
      .map((id) => keys.QUOTA_PARTS.under(id));
    const { to: end } = keys.QUOTA_PARTS.all;
    const found: keys.Key[] = [];
    let from = start;
    for (const kept of [...spans, { from: end, to: end }]) {
      const limit = CLEANUP_BATCH_ROWS - found.length;
      if (limit === 0 || kept.from < from) continue;
      for await (const group of this.#kv.entries({ from: keys.bytesOf(from), to: keys.bytesOf(kept.from), limit })) {
        for (const { key } of group) found.push(keys.keyOf(key));
      }
      from = kept.to;
    }
    return found;
  }
}

/** The row's checksum was verified, so the items need no validation. */
function isSummaryList(value: unknown): value is readonly LedgerSummary[] {
  return Array.isArray(value);
}
