/** Unreplicated rows: a hub's record of each edge registry that reports to it, and an edge's own instance id. */
import { type EdgeRecord, parseStoredEdgeRecord } from "../../../shared/api/edge-records.ts";
import { bufferOf } from "../../../shared/encoding/bytes.ts";
import type { Kv } from "../../ports/kv.ts";
import { DamagedRowError, unlessDamaged, verifyChecksum } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import type { Transaction } from "../writer/transaction.ts";
import type { Metadata } from "./metadata.ts";
import { writeIfPossible } from "./saved-state.ts";

/** Reads all edge records. Skips a damaged row, which a peer's copy or the edge's next report will replace. */
export async function readEdgeRecords(kv: Kv, wallMs: number): Promise<readonly EdgeRecord[]> {
  const { from, to } = keys.EDGES.all;
  const groups = await Array.fromAsync(kv.entries({ from: keys.bytesOf(from), to: keys.bytesOf(to) }));
  return groups.flat().flatMap(({ key, value }) => {
    try {
      const stored = parseStoredEdgeRecord(bufferOf(verifyChecksum(key, value)).toString("utf8"));
      if (stored === undefined) return [];
      return { ...stored.record, agoMs: stored.record.agoMs + Math.max(0, wallMs - stored.savedMs) };
    } catch (cause) {
      if (cause instanceof DamagedRowError) return [];
      throw cause;
    }
  });
}

export function putEdgeRecord(transaction: Transaction, record: EdgeRecord, savedMs: number): void {
  const stored = { savedMs, record: { ...record, answers: [] } };
  transaction.putLocal(keys.EDGES.row(record.id), Buffer.from(JSON.stringify(stored)));
}

export function deleteEdgeRecord(transaction: Transaction, id: string): void {
  transaction.deleteLocal(keys.EDGES.row(id));
}

/** Returns this edge's instance id, initially its first origin. A later origin would make the hub see a new edge. */
export async function openEdgeInstance(metadata: Pick<Metadata, "reader" | "self" | "transact">): Promise<string> {
  const row = await unlessDamaged(metadata.reader.view.get(keys.EDGE_INSTANCE));
  if (row !== undefined) return bufferOf(row).toString("utf8");
  return await saveEdgeInstance(metadata, metadata.self.origin);
}

export async function saveEdgeInstance(metadata: Pick<Metadata, "self" | "transact">, id: string): Promise<string> {
  await writeIfPossible(metadata, async (transaction) => transaction.putLocal(keys.EDGE_INSTANCE, Buffer.from(id)));
  return id;
}
