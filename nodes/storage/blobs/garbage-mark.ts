/**
 * A garbage mark records when a blob or manifest entered its GC stage: the grace period, then the trash. Only GC writes
 * it. Any pin, link or unlink of the digest deletes it in the same batch, which restores the blob from the trash.
 */
import { ByteReader, ByteWriter } from "../../../shared/encoding/bytes.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { GarbageMark } from "../../protocol/garbage.ts";
import type { View } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import type { Transaction } from "../writer/transaction.ts";

export async function readMark(view: View, digest: Digest): Promise<GarbageMark | undefined> {
  const row = await view.get(keys.GARBAGE_MARKS.row(digest));
  if (row === undefined) return undefined;
  const reader = new ByteReader(row);
  return { stage: reader.readVarint() === 1 ? "trash" : "grace", sinceMs: reader.readVarint() };
}

export function writeMark(transaction: Transaction, digest: Digest, { stage, sinceMs }: GarbageMark): void {
  const row = new ByteWriter().writeVarint(stage === "trash" ? 1 : 0).writeVarint(sinceMs);
  transaction.putLocal(keys.GARBAGE_MARKS.row(digest), row.finish());
}
