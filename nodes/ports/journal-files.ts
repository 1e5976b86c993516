/**
 * Append-only files in a directory of their own, which hold the journal of the metadata. `nodes/storage/kv/journal.ts`
 * describes their contents.
 *
 * Ordering: whatever a call changes, bytes or names, is durable when it resolves. A crash within `append` may leave any
 * part of the appended bytes, even a later part without an earlier one, which then reads as zeros. It never touches
 * what was there before.
 */
export type JournalFileEntry = { readonly name: string; readonly size: number };

/** A file that is open for appending. It has one writer. */
export type JournalFile = {
  /**
   * Appends `bytes`; one call at a time. After a rejection it is unknown how much of `bytes` is in the file, and
   * nothing may be appended any more.
   * @throws {DiskFullError} when there was no space: then none of `bytes` is in the file, and a later try may succeed.
   */
  readonly append: (bytes: Uint8Array) => Promise<void>;
  readonly close: () => Promise<void>;
};

export type JournalFiles = {
  /** Lists all files in the order of their names. */
  readonly list: () => Promise<readonly JournalFileEntry[]>;
  /** Opens `name` for appending, and creates it when it does not exist. */
  readonly open: (name: string) => Promise<JournalFile>;
  /** Reads a file from the beginning, in chunks that stay valid. */
  readonly read: (name: string) => AsyncIterable<Uint8Array>;
  /** Reports whether a read of `name` hit unreadable parts, and returned zeros for them. */
  readonly hasGaps: (name: string) => boolean;
  readonly truncate: (name: string, size: number) => Promise<void>;
  /** Renames a file, replacing any file called `to`. */
  readonly rename: (from: string, to: string) => Promise<void>;
  /** Does nothing when the file does not exist. */
  readonly remove: (name: string) => Promise<void>;
};
