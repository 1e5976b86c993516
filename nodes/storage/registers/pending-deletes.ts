/**
 * The local rows from which `registry/overrule` works. A delete is *pending* from the batch that merges it until every
 * concurrent write has arrived. A register says what its writer had seen of that register only, so each node also notes
 * the order in which it met deletes and other writes.
 */
import { decodeKey, encodeKey } from "../../../shared/crdt/change.ts";
import { type Hlc, hlcOf } from "../../../shared/crdt/hlc.ts";
import {
  hasDot,
  isRetentionDelete,
  type Register,
  type RegisterKey,
  type Version,
} from "../../../shared/crdt/register.ts";
import { decodeVersionVector, encodeVersionVector, VersionVector } from "../../../shared/crdt/version-vector.ts";
import { ByteReader, ByteWriter } from "../../../shared/encoding/bytes.ts";
import { SCANNER_ACTOR } from "../../../shared/security/verdict.ts";
import type { Overlay, View } from "../rows/view.ts";
import type { Write } from "../rows/writes.ts";
import * as keys from "../schema/keys.ts";
import { decodeHlc } from "../schema/rows.ts";

/** Writes what overrules a delete. No account can have this name. */
export const REPAIR_ACTOR = "repair: concurrent delete";
const PAGE_ROWS = 256;

/** A manifest, a blob, or the tag of an attachment. */
export type PartKey = Exclude<RegisterKey, { readonly kind: "document" }>;

export type PendingDelete = {
  readonly key: PartKey;
  /** This node's own writes up to this timestamp were made before the delete was here. */
  readonly arrived: Hlc;
  /** How often the bytes for a repair were searched for in vain. */
  readonly misses: number;
};

/** What this node knew when it made a delete. */
export type OwnDelete = { readonly hlc: Hlc; readonly hadParent: boolean; readonly seen: VersionVector };

type LocalWriter = { putLocal(key: keys.Key, value: Uint8Array): void; deleteLocal(key: keys.Key): void };

export function isPartKey(key: RegisterKey): key is PartKey {
  return key.kind === "tag" ? key.tag.startsWith("sha256-") : key.kind !== "document";
}

/** The scanner deletes only reports that it has replaced. */
export function isDelete({ value, author }: Version): boolean {
  return value.kind === "removed" && author.actor !== SCANNER_ACTOR;
}

/** Inside `Overlay.decide`. A repair makes the delete pending again, because it may have undone a deliberate one too. */
export function notePending(rows: Overlay, key: PartKey, before: Register, after: Register): void {
  for (const version of after.versions) {
    if (!(isDelete(version) || version.author.actor === REPAIR_ACTOR) || hasDot(before, version.dot)) continue;
    const row = keys.pendingDeleteRow(key);
    if (!isDelete(version) && rows.at(row) !== undefined) continue;
    const clock = isDelete(version) ? rows.at(keys.CLOCK) : undefined;
    rows.put(row, encodePending({ key, arrived: clock === undefined ? hlcOf(0n) : decodeHlc(clock), misses: 0 }));
    if (isDelete(version) && after.versions.length === 1) rows.delete(keys.ownDeleteRow(key));
  }
}

/** Follows the delete in its transaction. */
export async function noteOwnDelete(rows: Overlay, key: PartKey, version: Version, seen: VersionVector): Promise<void> {
  const parents = key.kind === "tag" ? [] : rows.rows(keys.namedBy(key.digest, key.repo), { limit: 1 });
  // Retention spares whatever a tag needs, so it has overlooked any tag that turns out to.
  const known = isRetentionDelete(version) ? new VersionVector() : seen;
  const row = new ByteWriter().writeUint64(version.hlc).writeVarint((await Array.fromAsync(parents)).length);
  rows.put(keys.ownDeleteRow(key), row.writeBytes(encodeVersionVector(known)).finish());
}

export async function ownDelete(view: View, key: PartKey): Promise<OwnDelete | undefined> {
  const row = await view.get(keys.ownDeleteRow(key));
  if (row === undefined) return undefined;
  const reader = new ByteReader(row);
  const hlc = hlcOf(reader.readUint64());
  return { hlc, hadParent: reader.readVarint() > 0, seen: decodeVersionVector(reader.readBytes()) };
}

export async function pendingDelete(view: View, key: PartKey): Promise<PendingDelete | undefined> {
  const row = await view.get(keys.pendingDeleteRow(key));
  return row === undefined ? undefined : decodePending(row);
}

/** Yields pages, and keeps no scan open between them. */
export async function* pendingDeletes(view: View): AsyncGenerator<readonly PendingDelete[], void> {
  for (let span = keys.allPendingDeletes(); ; ) {
    const rows = await Array.fromAsync(view.rows(span, { limit: PAGE_ROWS }));
    if (rows.length > 0) yield rows.flatMap(({ value }) => decodePending(value) ?? []);
    const last = rows[PAGE_ROWS - 1];
    if (last === undefined) return;
    span = { ...span, from: keys.justAfter(keys.keyOf(last.key)) };
  }
}

export function addsPendingDelete(rows: readonly Write[]): boolean {
  const { from } = keys.allPendingDeletes();
  return rows.some(({ key, value }) => value !== undefined && key.startsWith(from));
}

export function countMiss(writer: LocalWriter, pending: PendingDelete): void {
  writer.putLocal(keys.pendingDeleteRow(pending.key), encodePending({ ...pending, misses: pending.misses + 1 }));
}

export function dropPending(writer: LocalWriter, key: PartKey): void {
  writer.deleteLocal(keys.pendingDeleteRow(key));
}

export function dropOwnDelete(writer: LocalWriter, key: PartKey): void {
  writer.deleteLocal(keys.ownDeleteRow(key));
}

function encodePending({ key, arrived, misses }: PendingDelete): Uint8Array {
  return new ByteWriter().writeBytes(encodeKey(key)).writeUint64(arrived).writeVarint(misses).finish();
}

function decodePending(row: Uint8Array): PendingDelete | undefined {
  const reader = new ByteReader(row);
  const key = decodeKey(reader.readBytes());
  return isPartKey(key) ? { key, arrived: hlcOf(reader.readUint64()), misses: reader.readVarint() } : undefined;
}
