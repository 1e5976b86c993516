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
import { codeOf } from "../system/system-error.ts";
import { crc32c, masked } from "./crc32c.ts";
import { listedTables } from "./level-manifest.ts";
import { Numbers } from "./level-tables.ts";

const BLOCK_BYTES = 32 * 1024;
const HEADER_BYTES = 7;
/** Types of the pieces that end a record: the only one, and the last of several. */
const ENDING: ReadonlySet<number> = new Set([1, 4]);
/** Tag of the field that names a log. A record that has it begins with it. */
const LOG_NUMBER = 2;
const LOG = /^\d+\.log$/;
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

  const { records, isWhole } = await readLog(join(place, list));
  const torn = isWhole ? [] : [list];
  for (const name of logs) if (!(await readLog(join(place, name))).isWhole) torn.push(name);

  const edits = records.map((pieces) => Buffer.concat(pieces));
  const last = edits.findLast(([tag]) => tag === LOG_NUMBER);
  const needed = last === undefined ? undefined : new Numbers(last.subarray(1)).next();
  const isListBehind = !logs.some((name) => Number.parseInt(name, 10) === needed);
  return { torn, isListBehind, tables: listedTables(edits) };
}

/** Returns the pieces of each record, up to the first that is not valid. */
async function readLog(path: string): Promise<{ readonly records: readonly Buffer[][]; readonly isWhole: boolean }> {
  const bytes = await bytesAt(path);
  const records: Buffer[][] = [];
  if (bytes === undefined) return { records, isWhole: false };
  const pieces: Buffer[] = [];
  let at = 0;
  while (at + HEADER_BYTES <= bytes.length) {
    const end = at + HEADER_BYTES + bytes.readUInt16LE(at + 4);
    const typed = bytes.subarray(at + HEADER_BYTES - 1, end);
    if (end > bytes.length || bytes.readUInt32LE(at) !== masked(crc32c(typed))) break;
    pieces.push(typed.subarray(1));
    if (ENDING.has(typed.readUInt8(0))) records.push(pieces.splice(0));
    const restBytes = BLOCK_BYTES - (end % BLOCK_BYTES);
    at = restBytes < HEADER_BYTES ? end + restBytes : end;
  }
  return { records, isWhole: at >= bytes.length && pieces.length === 0 };
}

async function bytesAt(path: string): Promise<Buffer | undefined> {
  try {
    return await readFile(path);
  } catch (cause) {
    if (UNREADABLE.has(codeOf(cause) ?? "")) return undefined;
    throw cause;
  }
}
