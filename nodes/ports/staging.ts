/** Local space for bytes that are being received, until they are verified and go to the blob store. */
import type { ByteSpan } from "../../shared/oci/byte-range.ts";
import type { Digest, DigestAlgorithm } from "../../shared/oci/digest.ts";
import type { Sendable } from "./sendable.ts";

/** Name of a {@link Staging}: lower-case letters, digits and hyphens, at most 64 characters. */
export type StagingName = string;

/**
 * Bytes that are being received. One writer; any number of readers. They can't be read under their digest before
 * `commit`.
 */
export type Staging = {
  readonly name: StagingName;
  /** Number of bytes appended so far, all of which `read` can return. */
  readonly size: () => number;
  /**
   * Appends `bytes`; calls resolve in order. The caller may then reuse `bytes`, although they may not be written yet:
   * if writing fails later, the next call rejects and the bytes from the failed ones on are gone. So a rejection leaves
   * the size as it was, or smaller.
   */
  readonly append: (bytes: Uint8Array) => Promise<void>;
  /** Waits for all writes. The bytes then outlive the process, though not yet a power cut. */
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
   * Waits until the first `end` bytes are in a file, and returns it if it is still open. It must be used at once. Absent
   * where there are no files.
   */
  readonly fileUpTo?: (end: number) => Promise<Sendable | undefined>;
  /** Moves the bytes into the blob store of the same disk, and ends the staging. It is that store's `put`. */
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
  /** Bytes that may still be written. */
  readonly freeBytes: () => Promise<number>;
};
