/** The row that says when the last pass of an expiry began, and how far it has got. */
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { ByteReader, ByteWriter } from "../../../shared/encoding/bytes.ts";
import { unlessDamaged } from "../feed/change-log.ts";
import type { View } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeHlc } from "../schema/rows.ts";
import type { Transaction } from "../writer/transaction.ts";

export type ExpiryPass = {
  /** Running time, as in `blobs/pins.ts`. */
  readonly runningMs: number;
  /** A Unix time that had been reached by then, whatever the wall clock says now. */
  readonly reachedMs: number;
  /** A reading of the wall clock that is not believed yet. */
  readonly seen: { readonly runningMs: number; readonly wallMs: number };
  /** `undefined` when the pass has ended. */
  readonly next: keys.Key | undefined;
};

export async function readPass(view: View, name: string): Promise<ExpiryPass | undefined> {
  const row = await unlessDamaged(view.get(keys.expiryRow(name)));
  if (row === undefined) return undefined;
  const reader = new ByteReader(row);
  const times = { runningMs: reader.readVarint(), reachedMs: reader.readVarint() };
  const seen = { runningMs: reader.readVarint(), wallMs: reader.readVarint() };
  return { ...times, seen, next: reader.isAtEnd ? undefined : keys.keyOf(reader.readBytes()) };
}

export function putPass(
  transaction: Transaction,
  name: string,
  { runningMs, reachedMs, seen, next }: ExpiryPass,
): void {
  const row = new ByteWriter().writeVarint(runningMs).writeVarint(reachedMs);
  row.writeVarint(seen.runningMs).writeVarint(seen.wallMs);
  if (next !== undefined) row.writeBytes(keys.bytesOf(next));
  transaction.putLocal(keys.expiryRow(name), row.finish());
}

export async function lastChangeMs(view: View): Promise<number | undefined> {
  const row = await view.get(keys.CLOCK);
  return row === undefined ? undefined : wallMsOf(decodeHlc(row));
}
