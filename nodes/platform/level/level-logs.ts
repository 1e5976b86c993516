/**
 * Checks the files that LevelDB appends to: the logs of its latest rows, and `MANIFEST`, the list of its tables. It
 * takes most damage in them for an append that a crash has torn, and drops it without a word.
 *
 * In a log of rows that is harmless, because they are replayed from the journal. In the list it is not: LevelDB deletes
 * a table that is no longer listed, while our mark, in a later log, still says that its rows were flushed. But the two
 * cases can be told apart. Each record of the list names the oldest log that is still needed, and LevelDB removes that
 * log only when a later record is synced. So if the log of the last valid record is gone, a synced record was lost.
 *
 *   masked CRC-32C (4) · length (2) · type (1) · payload      in blocks of 32 KiB, which split long records
 *
 * Source: LevelDB, doc/log_format.md and db/version_edit.cc.
 */
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { ByteWriter } from "../../../shared/encoding/bytes.ts";
import { codeOf } from "../system/system-error.ts";
import { crc32c, masked } from "./crc32c.ts";
import { listedTables } from "./level-manifest.ts";
import { Numbers } from "./level-tables.ts";

const BLOCK_BYTES = 32 * 1024;
const HEADER_BYTES = 7;
/** Types of the pieces of a record. */
const [ONLY, FIRST, MIDDLE, LAST] = [1, 2, 3, 4];
/** Tag of the field that names a log. A record that has it begins with it. */
const LOG_NUMBER = 2;
export const LOG = /^\d+\.log$/;
const UNREADABLE: ReadonlySet<string> = new Set(["ENOENT", "EIO"]);

export type LogsChecked = {
  /** Names of the files that hold anything but valid records. */
  readonly torn: readonly string[];
  /** Whether the list of tables has lost a record that was synced. */
  readonly isListBehind: boolean;
  /** Names of the tables in the list. LevelDB removes the others unread, such as a half-written one. */
  readonly tables: ReadonlySet<string>;
};

/** Checks the store in the folder `place`. The answer means nothing while the store is open. */
export async function checkLogs(place: string): Promise<LogsChecked> {
  const names = await readdir(place);
  const logs = names.filter((name) => LOG.test(name));
  const current = (await bytesAt(join(place, "CURRENT")))?.toString();
  const list = names.find((name) => `${name}\n` === current);
  if (list === undefined) return { torn: [], isListBehind: true, tables: new Set() };

  const { records, leading, isWhole } = await validRecords(join(place, list));
  const torn = isWhole ? [] : [list];
  for (const name of logs) if (!(await validRecords(join(place, name))).isWhole) torn.push(name);

  const edits = records.slice(0, leading);
  const last = edits.findLast(([tag]) => tag === LOG_NUMBER);
  const needed = last === undefined ? undefined : new Numbers(last.subarray(1)).next();
  const isListBehind = !logs.some((name) => Number.parseInt(name, 10) === needed);
  return { torn, isListBehind, tables: listedTables(edits) };
}

type Log = {
  readonly records: readonly Buffer[];
  /** How many of them precede the first damage. */
  readonly leading: number;
  readonly isWhole: boolean;
};

/** Returns the records whose pieces are all valid. After damage, the next piece can be found only in the next block. */
export async function validRecords(path: string): Promise<Log> {
  const bytes = await bytesAt(path);
  if (bytes === undefined) return { records: [], leading: 0, isWhole: false };
  const records: Buffer[] = [];
  let leading: number | undefined;
  let pieces: Buffer[] | undefined;
  let at = 0;
  while (at + HEADER_BYTES <= bytes.length) {
    const end = at + HEADER_BYTES + bytes.readUInt16LE(at + 4);
    const typed = bytes.subarray(at + HEADER_BYTES - 1, end);
    if (end > bytes.length || bytes.readUInt32LE(at) !== masked(crc32c(typed))) {
      leading ??= records.length;
      pieces = undefined;
      at += BLOCK_BYTES - (at % BLOCK_BYTES);
      continue;
    }
    const type = typed.readUInt8(0);
    if (type === ONLY || type === FIRST) pieces = [];
    pieces?.push(typed.subarray(1));
    if (pieces !== undefined && (type === ONLY || type === LAST)) {
      records.push(Buffer.concat(pieces));
      pieces = undefined;
    }
    const restBytes = BLOCK_BYTES - (end % BLOCK_BYTES);
    at = restBytes < HEADER_BYTES ? end + restBytes : end;
  }
  const isWhole = leading === undefined && at >= bytes.length && pieces === undefined;
  return { records, leading: leading ?? records.length, isWhole };
}

export function logOf(records: readonly Uint8Array[]): Uint8Array {
  const log = new ByteWriter();
  for (const record of records) {
    for (let at = 0, isFirst = true; at < record.length; isFirst = false) {
      const restBytes = BLOCK_BYTES - (log.length % BLOCK_BYTES);
      if (restBytes < HEADER_BYTES) log.append(new Uint8Array(restBytes));
      const end = Math.min(record.length, at + BLOCK_BYTES - (log.length % BLOCK_BYTES) - HEADER_BYTES);
      const piece = Buffer.concat([Buffer.alloc(HEADER_BYTES), record.subarray(at, end)]);
      piece.writeUInt16LE(end - at, 4);
      piece.writeUInt8(typeOf(isFirst, end === record.length), HEADER_BYTES - 1);
      piece.writeUInt32LE(masked(crc32c(piece.subarray(HEADER_BYTES - 1))));
      log.append(piece);
      at = end;
    }
  }
  return log.finish();
}

function typeOf(isFirst: boolean, isLast: boolean): number {
  if (isFirst) return isLast ? ONLY : FIRST;
  return isLast ? LAST : MIDDLE;
}

async function bytesAt(path: string): Promise<Buffer | undefined> {
  try {
    return await readFile(path);
  } catch (cause) {
    if (UNREADABLE.has(codeOf(cause) ?? "")) return undefined;
    throw cause;
  }
}
