/**
 * Verifies LevelDB's append-only files: its write-ahead logs, and `MANIFEST`, which lists its tables. LevelDB treats
 * most corruption in them as a torn append, and silently drops the records.
 *
 * In a write-ahead log that is harmless, because the rows are replayed from our journal. In `MANIFEST` it is not:
 * LevelDB deletes an unlisted table, while our flush marker, in a later log, still says that its rows are stored. The
 * two cases can be distinguished. Each `MANIFEST` record names the oldest log still needed, and LevelDB removes that
 * log only after syncing a later record. So if the last valid record's log is missing, a synced record was lost.
 *
 *   masked CRC-32C (4) · length (2) · type (1) · payload      in blocks of 32 KiB, which split long records
 *
 * Source: LevelDB, doc/log_format.md and db/version_edit.cc.
 */
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { ByteWriter } from "../../../shared/encoding/bytes.ts";
import { codeOf } from "../system/system-error.ts";
import { crc32c, maskCrc } from "./crc32c.ts";
import { listedTables } from "./level-manifest.ts";
import { VarintReader } from "./level-tables.ts";

const BLOCK_BYTES = 32 * 1024;
const HEADER_BYTES = 7;
/** Fragment types of a record. */
const [FULL, FIRST, MIDDLE, LAST] = [1, 2, 3, 4];
/** Tag of the field that names a log. A record that has it begins with it. */
const LOG_NUMBER = 2;
export const LOG = /^\d+\.log$/;
const UNREADABLE: ReadonlySet<string> = new Set(["ENOENT", "EIO"]);

export type LogsChecked = {
  /** Names of the files with torn or corrupt records. */
  readonly torn: readonly string[];
  /** Whether `MANIFEST` has lost a synced record. */
  readonly isManifestTruncated: boolean;
  /** Names of the tables in `MANIFEST`. LevelDB removes the others unread, such as a half-written one. */
  readonly tables: ReadonlySet<string>;
};

/** Checks the store in `directory`. The result is meaningless while the store is open. */
export async function checkLogs(directory: string): Promise<LogsChecked> {
  const names = await readdir(directory);
  const logs = names.filter((name) => LOG.test(name));
  const current = (await tryRead(join(directory, "CURRENT")))?.toString();
  const manifest = names.find((name) => `${name}\n` === current);
  if (manifest === undefined) return { torn: [], isManifestTruncated: true, tables: new Set() };

  const { records, validPrefix, isIntact } = await validRecords(join(directory, manifest));
  const torn = isIntact ? [] : [manifest];
  for (const name of logs) if (!(await validRecords(join(directory, name))).isIntact) torn.push(name);

  const edits = records.slice(0, validPrefix);
  const last = edits.findLast(([tag]) => tag === LOG_NUMBER);
  const needed = last === undefined ? undefined : new VarintReader(last.subarray(1)).next();
  const isManifestTruncated = !logs.some((name) => Number.parseInt(name, 10) === needed);
  return { torn, isManifestTruncated, tables: listedTables(edits) };
}

type Log = {
  readonly records: readonly Buffer[];
  /** Number of records before the first corrupt one. */
  readonly validPrefix: number;
  readonly isIntact: boolean;
};

/** Returns the records whose fragments are all valid. After corruption, parsing resumes at the next block. */
export async function validRecords(path: string): Promise<Log> {
  const bytes = await tryRead(path);
  if (bytes === undefined) return { records: [], validPrefix: 0, isIntact: false };
  const records: Buffer[] = [];
  let validPrefix: number | undefined;
  let fragments: Buffer[] | undefined;
  let at = 0;
  while (at + HEADER_BYTES <= bytes.length) {
    const end = at + HEADER_BYTES + bytes.readUInt16LE(at + 4);
    const typeAndPayload = bytes.subarray(at + HEADER_BYTES - 1, end);
    if (end > bytes.length || bytes.readUInt32LE(at) !== maskCrc(crc32c(typeAndPayload))) {
      validPrefix ??= records.length;
      fragments = undefined;
      at += BLOCK_BYTES - (at % BLOCK_BYTES);
      continue;
    }
    const type = typeAndPayload.readUInt8(0);
    if (type === FULL || type === FIRST) fragments = [];
    fragments?.push(typeAndPayload.subarray(1));
    if (fragments !== undefined && (type === FULL || type === LAST)) {
      records.push(Buffer.concat(fragments));
      fragments = undefined;
    }
    const restBytes = BLOCK_BYTES - (end % BLOCK_BYTES);
    at = restBytes < HEADER_BYTES ? end + restBytes : end;
  }
  const isIntact = validPrefix === undefined && at >= bytes.length && fragments === undefined;
  return { records, validPrefix: validPrefix ?? records.length, isIntact };
}

export function encodeLog(records: readonly Uint8Array[]): Uint8Array {
  const log = new ByteWriter();
  for (const record of records) {
    for (let at = 0, isFirst = true; at < record.length; isFirst = false) {
      const restBytes = BLOCK_BYTES - (log.length % BLOCK_BYTES);
      if (restBytes < HEADER_BYTES) log.append(new Uint8Array(restBytes));
      const end = Math.min(record.length, at + BLOCK_BYTES - (log.length % BLOCK_BYTES) - HEADER_BYTES);
      const fragment = Buffer.concat([Buffer.alloc(HEADER_BYTES), record.subarray(at, end)]);
      fragment.writeUInt16LE(end - at, 4);
      fragment.writeUInt8(typeOf(isFirst, end === record.length), HEADER_BYTES - 1);
      fragment.writeUInt32LE(maskCrc(crc32c(fragment.subarray(HEADER_BYTES - 1))));
      log.append(fragment);
      at = end;
    }
  }
  return log.finish();
}

function typeOf(isFirst: boolean, isLast: boolean): number {
  if (isFirst) return isLast ? FULL : FIRST;
  return isLast ? LAST : MIDDLE;
}

async function tryRead(path: string): Promise<Buffer | undefined> {
  try {
    return await readFile(path);
  } catch (cause) {
    if (UNREADABLE.has(codeOf(cause) ?? "")) return undefined;
    throw cause;
  }
}
