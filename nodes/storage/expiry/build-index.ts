/** Rebuilds the index of non-deleted tags and manifests online: deletes its old rows, then scans the registers. */
import type { Kv } from "../../ports/kv.ts";
import type { Metadata } from "../metadata/metadata.ts";
import { INDEX_COMPLETE, readIndexState } from "../registers/non-deleted-index.ts";
import * as keys from "../schema/keys.ts";

/** Pages are small, because clients' writes wait while one is processed. */
const PAGE_ROWS = 128;
/** The stages are in key order, so a single key records the progress. Rows of an `isStale` table are deleted. */
const STAGES = [
  { span: keys.NON_DELETED_TAGS.all, isStale: true },
  { span: keys.NON_DELETED_MANIFESTS.all, isStale: true },
  { span: keys.MANIFESTS.all, isStale: false },
  { span: keys.TAGS.all, isStale: false },
];

/** Processes one page. Returns false if there was nothing left to do. */
export async function buildIndexPage(metadata: Metadata, kv: Pick<Kv, "entries">): Promise<boolean> {
  const state = await readIndexState(metadata.reader.view);
  const stage = STAGES.find(({ span }) => state < span.to);
  if (stage === undefined) return false;
  const { from, to } = stage.span;
  // Read without verifying checksums, so that a damaged row of the old index is deleted like any other.
  const range = { from: keys.bytesOf(state < from ? from : state), to: keys.bytesOf(to), limit: PAGE_ROWS };
  const page = (await Array.fromAsync(kv.entries(range))).flat().map(({ key }) => keys.keyOf(key));
  const last = page[PAGE_ROWS - 1];
  const end = stage === STAGES.at(-1) ? INDEX_COMPLETE : to;

  metadata.writeGate.expectNoHold("disk");
  await metadata.transact(metadata.self.node, async (transaction) => {
    if (stage.isStale) for (const key of page) transaction.deleteLocal(key);
    else await transaction.indexRegisters(page);
    transaction.putLocal(keys.NON_DELETED_STATE, keys.bytesOf(last === undefined ? end : keys.justAfter(last)));
  });
  return true;
}
