/**
 * Verifies LevelDB's append-only files: its write-ahead logs, and `MANIFEST`, which lists its tables. LevelDB treats
 * most corruption in them as a torn append, and silently drops the records.
 *
 * In a write-ahead log that is harmless, because the rows are replayed from our journal. In `MANIFEST` it is not:
 * LevelDB deletes an unlisted table, while our flush marker, in a later log, still says that its rows are stored. The
 * two cases can be distinguished. Each `MANIFEST` record names the oldest log still needed, and LevelDB removes that
 * log only after syncing a later record. So if the last valid record's log is gone, a synced record was lost.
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
/** Fragment types of a record. */
const [ONLY, FIRST, MIDDLE, LAST] = [1, 2, 3, 4];
/** Tag of the field that names a log. A record that has it begins with it. */
const LOG_NUMBER = 2;
export const LOG = /^\d+\.log$/;
const UNREADABLE: ReadonlySet<string> = new Set(["ENOENT", "EIO"]);

export type LogsChecked = {
  /** Names of the files that hold anything but valid records. */
  readonly torn: readonly string[];
  /** Whether `MANIFEST` has lost a synced record. */
  readonly isListBehind: boolean;
  /** Names of the tables in `MANIFEST`. LevelDB removes the others unread, such as a half-written one. */
  readonly tables: ReadonlySet<string>;
};

/** Checks the store in `directory`. The result is meaningless while the store is open. */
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
  /** Number of records before the first corrupt one. */
  readonly leading: number;
  readonly isWhole: boolean;
};

/** Returns the records whose fragments are all valid. After corruption, parsing resumes at the next block. */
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
