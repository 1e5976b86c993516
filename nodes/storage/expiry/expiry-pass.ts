/** Stores the progress of an expiry job: when its last pass began, and where it continues. */
import { ByteReader, ByteWriter } from "../../../shared/encoding/bytes.ts";
import type { View } from "../rows/view.ts";
import { unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import type { Transaction } from "../writer/transaction.ts";

/** Stored rows have these fields, in which 0.2.0 kept clock readings. */
const UNUSED_FIELDS = 3;

export type ExpiryPass = {
  /** When the pass began, in the node's cumulative uptime. */
  readonly runningMs: number;
  /** The key at which the pass continues; `undefined` when it has ended. */
  readonly next: keys.Key | undefined;
};

export async function readPass(view: View, name: string): Promise<ExpiryPass | undefined> {
  const row = await unlessDamaged(view.get(keys.EXPIRY_PASSES.row(name)));
  if (row === undefined) return undefined;
  const reader = new ByteReader(row);
  const runningMs = reader.readVarint();
  for (let field = 0; field < UNUSED_FIELDS; field += 1) reader.readVarint();
  return { runningMs, next: reader.isAtEnd ? undefined : keys.keyOf(reader.readBytes()) };
}

export function putPass(transaction: Transaction, name: string, { runningMs, next }: ExpiryPass): void {
  const row = new ByteWriter().writeVarint(runningMs);
  for (let field = 0; field < UNUSED_FIELDS; field += 1) row.writeVarint(0);
  if (next !== undefined) row.writeBytes(keys.bytesOf(next));
  transaction.putLocal(keys.EXPIRY_PASSES.row(name), row.finish());
}
