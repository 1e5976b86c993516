/**
 * Makes and applies *patches* for metadata dumps. A patch is encoded like a dump, and has the last write to each row that
 * has changed since, deletes included. The node reads those from its journal, so a patch costs a push nothing. Applying it
 * gives a whole dump, so no snapshot depends on another one's files.
 */
import type { Kv, KvWrite } from "../../ports/kv.ts";
import { decodeBatch, lastKeyOf } from "../kv/journal-record.ts";
import { LastWrites } from "../kv/last-writes.ts";
import { batchesOfDump, END_OF_DUMP, frameBatch, framesOf } from "./metadata-dump.ts";

/** Both sides hold a patch in memory. This is enough for about 5,000 pushes. */
const PATCH_BYTES_MAX = 32 * 1024 * 1024;

/** A dump or patch that is read afterwards may have later writes too, which the next patch repeats without harm. */
export function positionOf({ history }: Kv, boot: number): string | undefined {
  return history && `${boot}.${history.position()}`;
}

/**
 * Returns `undefined` unless the journal has all changes since a position of this `boot`. A start may repair the store
 * outside the journal, and patches would never bring in the rows that an earlier dump has missed.
 */
export async function patchSince(
  { history }: Kv,
  boot: number,
  position: string,
): Promise<AsyncIterable<Uint8Array> | undefined> {
  const prefix = `${boot}.`;
  if (!position.startsWith(prefix)) return undefined;
  const writes = await history?.writesSince(position.slice(prefix.length), PATCH_BYTES_MAX);
  return writes && encodePatch(writes);
}

async function* encodePatch(writes: readonly KvWrite[]): AsyncGenerator<Uint8Array, void> {
  yield* framesOf(writes);
  yield END_OF_DUMP;
}

/** Passes on, without decoding it, each batch that the patch leaves alone. @throws {MalformedBytesError} */
export async function* patchDump(
  dump: AsyncIterable<Uint8Array>,
  patch: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void> {
  // The node bounds a patch's size. It is read first, so that its connection does not wait for the disk.
  const writes = (await Array.fromAsync(batchesOfDump(patch), ({ bytes }) => decodeBatch(bytes).writes)).flat();
  let applied = 0;
  for await (const { bytes } of batchesOfDump(dump)) {
    const [from, lastKey] = [applied, lastKeyOf(bytes)];
    while (isUpTo(writes[applied], lastKey)) applied += 1;
    if (applied === from) yield frameBatch(bytes);
    else yield* framesOf(rowsAfter([...decodeBatch(bytes).writes, ...writes.slice(from, applied)]));
  }
  yield* framesOf(rowsAfter(writes.slice(applied)));
  yield END_OF_DUMP;
}

function isUpTo(write: KvWrite | undefined, lastKey: Uint8Array): boolean {
  return write !== undefined && Buffer.compare(write.key, lastKey) <= 0;
}

/** Returns, in key order, the rows that `writes` leave. */
function rowsAfter(writes: readonly KvWrite[]): readonly KvWrite[] {
  const last = new LastWrites();
  for (const write of writes) last.add(write);
  return last.inKeyOrder().filter(({ kind }) => kind === "put");
}
