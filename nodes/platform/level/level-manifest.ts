/**
 * Parses LevelDB's `MANIFEST` to find the live tables. Each record is a sequence of tagged fields, made of
 * varints and length-prefixed strings. Source: LevelDB, db/version_edit.cc.
 */
import { VarintReader } from "./level-tables.ts";

const DELETED_TABLE = 6;
const NEW_TABLE = 7;
/** How many varints, then strings, follow each tag. A table's first two varints are its level and file number. */
const FIELDS: ReadonlyMap<number, { readonly numbers: number; readonly strings: number }> = new Map([
  [1, { numbers: 0, strings: 1 }], // comparator
  [2, { numbers: 1, strings: 0 }], // log
  [3, { numbers: 1, strings: 0 }], // next file
  [4, { numbers: 1, strings: 0 }], // last sequence
  [5, { numbers: 1, strings: 1 }], // compaction pointer
  [DELETED_TABLE, { numbers: 2, strings: 0 }],
  [NEW_TABLE, { numbers: 3, strings: 2 }],
  [9, { numbers: 1, strings: 0 }], // previous log
]);

/** Returns file names. A table that moves to another level is deleted and then added, in one record. */
export function listedTables(records: readonly Uint8Array[]): ReadonlySet<string> {
  const tables = new Set<string>();
  for (const record of records) {
    const reader = new VarintReader(record);
    while (!reader.isAtEnd) {
      const tag = reader.next();
      const field = FIELDS.get(tag);
      // LevelDB refuses to open such a store.
      if (field === undefined) return tables;
      const [, table = 0] = Array.from({ length: field.numbers }, () => reader.next());
      for (let left = field.strings; left > 0; left -= 1) reader.skip(reader.next());
      const name = `${String(table).padStart(6, "0")}.ldb`;
      if (tag === DELETED_TABLE) tables.delete(name);
      if (tag === NEW_TABLE) tables.add(name);
    }
  }
  return tables;
}
