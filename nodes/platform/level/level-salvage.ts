/**
 * Copies what is intact of a damaged store, for LevelDB's repair. Repair verifies no checksum, of tables or of logs: it
 * accepts corrupt rows as valid, and aborts the process when it meets keys that are out of order. So the copy gets only
 * bytes whose checksum is right. The rows of the valid blocks of a damaged table are written as a log, which is the
 * simpler format. They keep their sequence numbers, so a later version or a deletion in another file still wins.
 *
 *   a batch in a log:  sequence number (8) · count (4) · type (1) · key · value unless it is a deletion
 *
 * Source: LevelDB, db/repair.cc and db/write_batch.cc.
 */
import { copyFile, link, readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { ByteWriter } from "../../../shared/encoding/bytes.ts";
import { PRIVATE_FILE } from "../files/directories.ts";
import { encodeLog, LOG, validRecords } from "./level-logs.ts";
import { TABLE, type TableEntry, validEntries } from "./level-tables.ts";

/** Follows each key in a table: the type in one byte, and the sequence number in seven. */
const SUFFIX_BYTES = 8;
const DELETION = 0;

/** Returns the names of the files that had corrupt parts. */
export async function copyIntact(source: string, target: string): Promise<readonly string[]> {
  const damaged: string[] = [];
  const writeLog = async (name: string, records: readonly Uint8Array[]): Promise<void> =>
    await writeFile(join(target, name.replace(/\.\w+$/, ".log")), encodeLog(records), { mode: PRIVATE_FILE });

  for (const name of (await readdir(source)).toSorted()) {
    const path = join(source, name);
    if (LOG.test(name)) {
      const { records, isIntact } = await validRecords(path);
      if (!isIntact) damaged.push(name);
      await writeLog(name, records);
    } else if (TABLE.test(name)) {
      const entries = await validEntries(path);
      if (entries === "all") await linkOrCopy(path, join(target, name));
      else {
        damaged.push(name);
        await writeLog(name, entries.map(encodeWriteBatch));
      }
    }
  }
  return damaged;
}

function encodeWriteBatch({ key, value }: TableEntry): Uint8Array {
  const suffix = key.subarray(-SUFFIX_BYTES);
  const head = Buffer.alloc(13);
  suffix.copy(head, 0, 1);
  head.writeUInt32LE(1, 8);
  suffix.copy(head, 12, 0, 1);
  const batch = new ByteWriter().append(head).writeBytes(key.subarray(0, -SUFFIX_BYTES));
  if (suffix[0] !== DELETION) batch.writeBytes(value);
  return batch.finish();
}

/** Tables can be shared: they are never written to. Copies the file where the file system has no hard links. */
async function linkOrCopy(from: string, to: string): Promise<void> {
  try {
    await link(from, to);
  } catch {
    await copyFile(from, to);
  }
}
