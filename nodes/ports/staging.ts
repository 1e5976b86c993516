/** Local space for bytes that are being received, until they are verified and go to the blob store. */
import type { ByteSpan } from "../../shared/oci/byte-range.ts";
import type { Digest, DigestAlgorithm } from "../../shared/oci/digest.ts";
import type { OpenFile, Sendable } from "./sendable.ts";

/** Name of a {@link Staging}: lower-case letters, digits and hyphens, at most 64 characters. */
export type StagingName = string;

/**
 * A temporary file for an incoming blob, with one writer and any number of readers. It is not addressable by digest
 * until `commit`.
 */
export type Staging = {
  readonly name: StagingName;
  /** Number of bytes appended so far, all of which `read` can return. */
  readonly size: () => number;
  /**
   * Appends `bytes`; calls resolve in order. The caller may then reuse `bytes`, although they may not be written yet:
   * if a write fails later, the next call rejects and everything from that offset on is dropped. So a rejection leaves
   * the size as it was, or smaller.
   */
  readonly append: (bytes: Uint8Array) => Promise<void>;
  /** Flushes buffered writes to the OS, without an fsync: they survive a process crash, but not a power failure. */
  readonly settle: () => Promise<void>;
  /** Truncates to `size`, which must not exceed the present one; `digest` then covers what is left. */
  readonly truncate: (size: number) => Promise<void>;
  /** Returns the digest of everything written so far. */
  readonly digest: (algorithm: DigestAlgorithm) => Promise<Digest>;
  /**
   * Reads `span`, all of which must have been written, in chunks of at most `BLOB_READ_CHUNK_BYTES`. A chunk is only
   * valid until the next is requested.
   */
  readonly read: (span: ByteSpan) => AsyncIterable<Uint8Array>;
  /**
   * Waits until the first `end` bytes are written, and returns the file for an immediate sendfile if it is still open.
   * Absent in implementations without real files.
   */
  readonly fileUpTo?: (end: number) => Promise<Sendable | undefined>;
  /** Opens what was appended, readable until it is closed, even after a commit or discard. Absent like `fileUpTo`. */
  readonly retain?: () => Promise<OpenFile | undefined>;
  /** Moves the file into the local blob store and closes it. The local store's `put` calls this. */
  readonly commit: (digest: Digest) => Promise<void>;
  /**
   * Ends the staging and frees its space. If it rejects, the staging has ended anyway, and its bytes may be left for a
   * later `resume`. Does nothing after `commit` or `discard`.
   */
  readonly discard: () => Promise<void>;
  /** Closes the staging but keeps the bytes, for a later `resume`. */
  readonly close: () => Promise<void>;
};

export type StagedEntry = { readonly name: StagingName; readonly size: number };

export type StagingArea = {
  /** @throws when the name is taken. */
  readonly stage: (name: StagingName) => Promise<Staging>;
  /**
   * Opens what an earlier process has staged, and hashes it again. Returns `undefined` when there is nothing of that
   * name.
   */
  readonly resume: (name: StagingName) => Promise<Staging | undefined>;
  /** Renames a closed staging, replacing any closed one called `to`. Not synced. */
  readonly rename: (from: StagingName, to: StagingName) => Promise<void>;
  /** Lists what was staged and neither committed nor discarded, in name order. */
  readonly staged: () => Promise<readonly StagedEntry[]>;
  /** Free disk space in bytes. */
  readonly freeBytes: () => Promise<number>;
};
