/**
 * Append-only files in a directory of their own, which hold the journal of the metadata. `nodes/storage/kv/journal.ts`
 * describes their contents.
 *
 * Durability: every change to file contents or names is synced before its call resolves. A crash in `append` may leave
 * any subset of the appended bytes, with holes that read as zeros. It never modifies previously appended data.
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
  /** Streams a file from the beginning. The chunks' buffers are never reused. */
  readonly read: (name: string) => AsyncIterable<Uint8Array>;
  /** Reports whether a read of `name` hit unreadable parts, and returned zeros for them. */
  readonly hasGaps: (name: string) => boolean;
  readonly truncate: (name: string, size: number) => Promise<void>;
  /** Renames a file, replacing any file called `to`. */
  readonly rename: (from: string, to: string) => Promise<void>;
  /** Does nothing when the file does not exist. */
  readonly remove: (name: string) => Promise<void>;
};
