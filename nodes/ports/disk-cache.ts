/**
 * Verified copies, on the local disk, of blobs that clients have pulled from a remote store. They are not durable and
 * say nothing about the store, so only pulls may read them. Disk failures are never reported as such, because a cache
 * must not fence the node.
 */
import type { ByteSpan } from "../../shared/oci/byte-range.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { StoredBlob } from "./blob-store.ts";
import type { StagingName } from "./staging.ts";

/** A blob in the remote store. `download` and `bypass` return `undefined` once it is missing or removed. */
export type CacheSource = {
  readonly size: number;
  /** An unused name for the copy. */
  readonly name: StagingName;
  /** Opens the blob for the cache, which hashes it. */
  readonly download: () => Promise<StoredBlob | undefined>;
  /** Opens the blob for a client that the cache cannot serve. */
  readonly bypass: (span: ByteSpan) => Promise<StoredBlob | undefined>;
  /** Called with whether the download matched the digest, before any client gets its last bytes. */
  readonly onHashed: (isValid: boolean, stamp: string) => Promise<void>;
};

export type DiskCache = {
  /** Bytes that the cache occupies. `trim` frees them as the disk fills. */
  readonly bytes: () => number;
  /** Opens a complete copy. */
  readonly open: (digest: Digest) => Promise<StoredBlob | undefined>;
  /**
   * Opens the blob, and keeps a copy if there is space. Clients share one download, which ends when all have closed.
   * `signal` aborts only this client's waiting, including in later reads.
   */
  readonly fill: (digest: Digest, source: CacheSource, signal?: AbortSignal) => Promise<StoredBlob | undefined>;
  /** Marks the copy to be hashed again before it is next served. */
  readonly distrust: (digest: Digest) => void;
  /** Stops serving or filling the copy at once, and resolves with whether its file is gone. */
  readonly remove: (digest: Digest) => Promise<boolean>;
  /** Removes copies if the disk has less free space than before. */
  readonly trim: () => Promise<void>;
};
