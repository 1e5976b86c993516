/**
 * Durable bytes by their digest: files, or objects in a bucket.
 *
 * Ordering: `put` resolves only when the whole blob is durable under its digest; only then may metadata name it.
 */
import type { ByteSpan } from "../../shared/oci/byte-range.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { Sendable } from "./sendable.ts";
import type { Staging } from "./staging.ts";

export type StoredBlob = Sendable & {
  readonly size: number;
  /**
   * Changes when the bytes are written to, or replaced, through the file system. Bytes that were hashed need not be
   * hashed again while their stamp is the same. It does not reveal bit rot.
   */
  readonly stamp: string;
  /** Reads `span`, in chunks as `Staging.read` gives them. */
  readonly read: (span: ByteSpan) => AsyncIterable<Uint8Array>;
  /** Returns a URL from which a client can fetch the bytes for a while. Absent unless clients are to be redirected. */
  readonly url?: () => Promise<string>;
  readonly close: () => Promise<void>;
};

/** What the caller will read first. A remote store then opens the blob with the request that brings these bytes. */
export type FirstRead = {
  readonly span: ByteSpan;
  /** Whether the caller uses `url` instead, if there is one. */
  readonly mayRedirect?: boolean;
};

export type BlobStore = {
  /** Whether calls cross a network. Then lists and reads are costly, and any call may throw `BlobStoreUnavailableError`. */
  readonly isRemote: boolean;
  /**
   * Makes the staged bytes durable under `digest`, which the caller has verified. They replace an existing blob, which
   * may be corrupt. The caller discards the staging afterwards.
   */
  readonly put: (digest: Digest, staging: Staging) => Promise<void>;
  /** Opens a blob. In a local store it stays readable until closed, even when it is removed or replaced. */
  readonly open: (digest: Digest, first?: FirstRead) => Promise<StoredBlob | undefined>;
  /**
   * Returns the size in bytes. An earlier process may have died before the blob's name was durable; the name is durable
   * when this resolves.
   */
  readonly stat: (digest: Digest) => Promise<number | undefined>;
  /** Returns the stamp that `open` would give. */
  readonly stamp: (digest: Digest) => Promise<string | undefined>;
  /** Lists every blob once, in the order of their digests. */
  readonly blobs: () => AsyncIterable<Digest>;
  /**
   * Durably removes the blob, but keeps its bytes for manual inspection, in place of any that were kept for it before.
   */
  readonly quarantine: (digest: Digest) => Promise<void>;
  /** Deletes the corrupt copy that `quarantine` has kept. */
  readonly release: (digest: Digest) => Promise<void>;
  /** Removes the blob, durably when it resolves. Does nothing when there is none. */
  readonly remove: (digest: Digest) => Promise<void>;
};
