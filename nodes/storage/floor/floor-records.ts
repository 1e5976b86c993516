/** What all members had confirmed at some collection barriers, oldest first. The floor rises to one of these. */
import { decodeVersionVector, encodeVersionVector, type VersionVector } from "../../../shared/crdt/version-vector.ts";
import { ByteReader, ByteWriter, NO_BYTES } from "../../../shared/encoding/bytes.ts";
import type { View } from "../rows/view.ts";
import { unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import type { Transaction } from "../writer/transaction.ts";

/** `runningMs` is this node's running time at the barrier. */
export type FloorRecord = { readonly runningMs: number; readonly held: VersionVector };

export async function readFloorRecords(view: View): Promise<readonly FloorRecord[]> {
  const reader = new ByteReader((await unlessDamaged(view.get(keys.FLOOR_RECORDS))) ?? NO_BYTES);
  const records: FloorRecord[] = [];
  while (!reader.isAtEnd) {
    records.push({ runningMs: reader.readVarint(), held: decodeVersionVector(reader.readBytes()) });
  }
  return records;
}

export function putFloorRecords(transaction: Transaction, records: readonly FloorRecord[]): void {
  const writer = new ByteWriter();
  for (const { runningMs, held } of records) {
    writer.writeVarint(Math.floor(runningMs)).writeBytes(encodeVersionVector(held));
  }
  transaction.putLocal(keys.FLOOR_RECORDS, writer.finish());
}
