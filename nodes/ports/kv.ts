/**
 * An ordered key-value store. Keys and values are bytes; the order is that of the bytes, unsigned.
 * It does not detect corruption: `nodes/storage/schema/envelope.ts` adds a checksum to every value.
 */
export type KvWrite =
  | { readonly kind: "put"; readonly key: Uint8Array; readonly value: Uint8Array }
  | { readonly kind: "delete"; readonly key: Uint8Array };

/** `from` inclusive, `to` exclusive. */
export type KvRange = {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
  readonly reverse?: boolean;
  readonly limit?: number;
  /** A hint that both bounds and all keys between them are valid UTF-8, which lets a store read faster. */
  readonly hasTextKeys?: boolean;
};

export type KvEntry = { readonly key: Uint8Array; readonly value: Uint8Array };

/** Entries in non-empty batches, because awaiting each entry would take longer than reading it. */
export type KvEntries = AsyncIterable<readonly KvEntry[]>;

export type Erasure = {
  readonly ranges: readonly KvRange[];
  /** Waits before a further attempt, which is needed while a scan can still read an old value. Throws to give up. */
  readonly beforeRetry: (attempts: number) => Promise<void>;
  readonly signal: AbortSignal;
};

/** A *position* names the state of a store after one commit. It is opaque, and safe in a URL and a header. */
export type KvHistory = {
  /** Every later read shows at least the commits up to this position. */
  readonly position: () => string;
  /**
   * Returns the last write to each row since `position`, in key order. Returns `undefined` if the store cannot
   * tell, or if they have more than `bytesMax`.
   */
  readonly writesSince: (position: string, bytesMax: number) => Promise<readonly KvWrite[] | undefined>;
};

export type Kv = {
  /** Absent in a store without a journal. */
  readonly history?: KvHistory | undefined;
  readonly get: (key: Uint8Array) => Promise<Uint8Array | undefined>;
  /** In the order of `keys`. */
  readonly getMany: (keys: readonly Uint8Array[]) => Promise<readonly (Uint8Array | undefined)[]>;
  /** Reads the entries of the range as they were when the call was made; later writes do not show. */
  readonly entries: (range: KvRange) => KvEntries;
  /**
   * Applies `writes` atomically and in order, and fsyncs them. After a rejection it is unknown whether they were
   * applied, and the caller must not write again.
   * @throws {DiskFullError} when there was no space: then none of `writes` happened, and a later try may succeed.
   */
  readonly commit: (writes: readonly KvWrite[]) => Promise<void>;
  /**
   * Removes from all files the values in the ranges that were deleted or overwritten before the call. Reads and commits
   * go on meanwhile. A rejection means that some may be left, and changes no row.
   * @throws {DiskFullError} when there is no space for a second copy of the rows.
   */
  readonly erase: (erasure: Erasure) => Promise<void>;
  /**
   * Calls `listener` if a read, or background work of the store, fails or has failed. The store accepts no more writes
   * then, and the caller need not wait for the next commit to learn that.
   */
  readonly onFailed: (listener: (cause: unknown) => void) => void;
  readonly close: () => Promise<void>;
};
