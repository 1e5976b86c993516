/**
 * The metadata in a backup: every row of the store as of one moment, each with its checksum.
 *
 *   length, big-endian (4) · rows, encoded like a batch of the journal     repeated; a length of 0 ends the dump
 */

import type { Revocations } from "../../../shared/auth/revocations.ts";
import type { MemberUpdate } from "../../../shared/cluster/member.ts";
import { encodeMemberUpdates } from "../../../shared/cluster/member-updates.ts";
import { MalformedBytesError } from "../../../shared/encoding/bytes.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Kv, KvEntry, KvWrite } from "../../ports/kv.ts";
import type { RestoreTarget } from "../../protocol/prefix-standing.ts";
import { CLAIM_ROW, encodeClaim, readClaim, restoredClaim } from "../bucket/claim-row.ts";
import { commitInGroups } from "../kv/commit-in-groups.ts";
import { decodeBatch, encodeBatch } from "../kv/journal-record.ts";
import { UPGRADES } from "../repair/upgrades.ts";
import { encodePendingRestore, PENDING_RESTORE_ROW } from "../rows/pending-restore.ts";
import { StoredView } from "../rows/view.ts";
import { addChecksum, verifyChecksum } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import { encodeBlob, encodeNumber, RESTORED } from "../schema/rows.ts";

const LENGTH_BYTES = 4;
const BATCH_ROWS_MAX = 256;
export const END_OF_DUMP: Uint8Array = new Uint8Array(LENGTH_BYTES);

/** Streams all rows from one snapshot, so the dump has no partial commit. @throws {DamagedRowError} */
export async function* dumpMetadata(kv: Pick<Kv, "entries">): AsyncGenerator<Uint8Array, void> {
  for await (const group of kv.entries(keys.ALL)) {
    for (const { key, value } of group) verifyChecksum(key, value);
    yield* framesOf(group.map(({ key, value }) => ({ kind: "put", key, value })));
  }
  yield END_OF_DUMP;
}

/** Encodes writes as batches of equal size. If one stayed full, each patch that adds to it would split off a tiny one. */
export function* framesOf(writes: readonly KvWrite[]): Generator<Uint8Array, void> {
  const rows = Math.ceil(writes.length / Math.ceil(writes.length / BATCH_ROWS_MAX));
  for (let at = 0; at < writes.length; at += rows) {
    yield frameBatch(encodeBatch({ seq: 0, writes: writes.slice(at, at + rows) }));
  }
}

export function frameBatch(batch: Uint8Array): Uint8Array {
  const length = Buffer.alloc(LENGTH_BYTES);
  length.writeUInt32BE(batch.length);
  return Buffer.concat([length, batch]);
}

/** Yields each batch with its position. @throws {MalformedBytesError} when the dump is truncated. */
export async function* batchesOfDump(
  dump: AsyncIterable<Uint8Array>,
): AsyncGenerator<{ readonly start: number; readonly bytes: Buffer }, void> {
  let pending = Buffer.of();
  let offset = 0;
  for await (const chunk of dump) {
    pending = Buffer.concat([pending, chunk]);
    while (pending.length >= LENGTH_BYTES) {
      const end = LENGTH_BYTES + pending.readUInt32BE();
      if (end === LENGTH_BYTES) return;
      if (end > pending.length) break;
      yield { start: offset + LENGTH_BYTES, bytes: pending.subarray(LENGTH_BYTES, end) };
      pending = pending.subarray(end);
      offset += end;
    }
  }
  throw new MalformedBytesError("the metadata is truncated");
}

function rowsOfBatch(batch: Uint8Array): readonly KvEntry[] {
  return decodeBatch(batch).writes.filter((write) => write.kind === "put");
}

export async function* rowsOfDump(dump: AsyncIterable<Uint8Array>): AsyncGenerator<KvEntry, void> {
  for await (const { bytes } of batchesOfDump(dump)) yield* rowsOfBatch(bytes);
}

type Restoration = {
  /** The blobs that were restored, with their sizes. */
  readonly blobs: ReadonlyMap<Digest, number>;
  /** Where they went, if that is a bucket. */
  readonly target?: RestoreTarget | undefined;
  readonly revocations?: Revocations | undefined;
  /** Stored as members, in place of what the dump says of them. */
  readonly laterMembers?: readonly MemberUpdate[];
};

/** Fills an empty store with a dump of `dataFormat`. */
export async function loadDump(
  kv: Kv,
  rows: AsyncIterable<KvEntry>,
  dataFormat: number,
  { blobs, target, revocations, laterMembers = [] }: Restoration,
): Promise<void> {
  await commitInGroups(kv, restoredRows(rows, blobs));
  const claim = restoredClaim(await readClaim(new StoredView(kv)), target);
  await kv.commit([put(CLAIM_ROW, encodeClaim(claim)), put(keys.SAVED_STATES.row("restored"), encodeNumber(1))]);
  if (revocations !== undefined) await kv.commit([put(PENDING_RESTORE_ROW, encodePendingRestore(revocations))]);
  for (const step of UPGRADES.slice(dataFormat - 1)) await commitInGroups(kv, step(kv));
  for (const member of laterMembers) {
    await kv.commit([put(keys.MEMBERS.row(member.node), encodeMemberUpdates([member]))]);
  }
}

async function* restoredRows(
  rows: AsyncIterable<KvEntry>,
  blobs: ReadonlyMap<Digest, number>,
): AsyncGenerator<KvWrite> {
  // The bytes of open uploads are not in a backup.
  const uploads = keys.UPLOADS.all.from;
  for await (const row of rows) if (!keys.keyOf(row.key).startsWith(uploads)) yield { kind: "put", ...row };
  for (const [digest, size] of blobs) {
    yield put(keys.BLOBS.row(digest), encodeBlob({ size, isInline: false }));
    yield { kind: "delete", key: keys.bytesOf(keys.LOST_BLOBS.row(digest)) };
  }
  // The node may have written more after the backup. This forces a new origin, so no sequence number is reused.
  yield put(keys.SUSPECTED_LOSS, Buffer.from(RESTORED));
}

function put(row: keys.Key, value: Uint8Array): KvWrite {
  const key = keys.bytesOf(row);
  return { kind: "put", key, value: addChecksum(key, value) };
}
