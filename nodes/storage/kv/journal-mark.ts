/**
 * The store's position in the journal, in a row that every batch updates: which batches have been written to the store,
 * and which of them would survive a power failure. The row itself is not synced. If its last update is lost, recovery
 * finds an older one, and replays more batches than necessary.
 */
import { ByteReader, ByteWriter } from "../../../shared/encoding/bytes.ts";
import { unlessThrows } from "../../../shared/unless.ts";
import type { KvWrite } from "../../ports/kv.ts";
import type { RowStore } from "../../ports/row-store.ts";
import { addChecksum, DamagedRowError, verifyChecksum } from "../schema/envelope.ts";
import { JOURNAL_MARK } from "../schema/keys.ts";

export type JournalMark = {
  readonly id: Uint8Array;
  /** Number of the last batch that was written to the store. */
  readonly applied: number;
  /** Number of the last batch that is durable in the store, as are all before it. */
  readonly flushed: number;
};

export function markWrite({ id, applied, flushed }: JournalMark): KvWrite {
  const value = new ByteWriter().writeBytes(id).writeVarint(applied).writeVarint(flushed).finish();
  return { kind: "put", key: JOURNAL_MARK, value: addChecksum(JOURNAL_MARK, value) };
}

/** Returns `undefined` when the store has no mark, or a damaged one. */
export async function readMark(store: RowStore): Promise<JournalMark | undefined> {
  const envelope = await store.get(JOURNAL_MARK);
  if (envelope === undefined) return undefined;
  return unlessThrows(DamagedRowError, () => {
    const reader = new ByteReader(verifyChecksum(JOURNAL_MARK, envelope));
    return { id: reader.readBytes(), applied: reader.readVarint(), flushed: reader.readVarint() };
  });
}
