/**
 * A local disk cache of verified blobs from a remote blob store. It is not durable and does not prove that the store
 * has a blob, so only pulls may read it. Its disk errors are never propagated as disk failures, because a cache
 * must not fence the node.
 */
import type { ByteSpan } from "../../shared/oci/byte-range.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { StoredBlob } from "./blob-store.ts";
import type { StagingName } from "./staging.ts";

/** A blob in the remote store. `download` and `bypass` return `undefined` once it is missing or removed. */
export type CacheSource = {
  readonly size: number;
  /** The disk space that other writers have reserved. The cache begins no copy in it. */
  readonly reservedBytes: number;
  /** A unique staging file name for the cached copy. */
  readonly name: StagingName;
  /** Opens the blob for the cache, which hashes it. */
  readonly download: () => Promise<StoredBlob | undefined>;
  /** Opens the blob for a client that the cache cannot serve. */
  readonly bypass: (span: ByteSpan) => Promise<StoredBlob | undefined>;
  /** Reports the digest check before any client gets the last bytes. `stamp` is the remote object's version. */
  readonly onHashed: (isValid: boolean, stamp: string) => Promise<void>;
};

export type DiskCache = {
  /** Bytes that the cache occupies. `trim` frees them as the disk fills. */
  readonly bytes: () => number;
  /** Lists the blobs of which a file may exist, complete or not. */
  readonly digests: () => readonly Digest[];
  readonly has: (digest: Digest) => boolean;
  /** Opens a complete copy. */
  readonly open: (digest: Digest) => Promise<StoredBlob | undefined>;
  /**
   * Opens the blob, and keeps a copy if there is space. Clients share one download, which ends when all have closed.
   * `signal` aborts only this client's waiting, including in later reads.
   */
  readonly fill: (digest: Digest, source: CacheSource, signal?: AbortSignal) => Promise<StoredBlob | undefined>;
  /** Marks the copy to be hashed again before it is next served. */
  readonly distrust: (digest: Digest) => void;
  /** Evicts the blob at once, aborting any download. Resolves with true if no file of it remains. */
  readonly remove: (digest: Digest) => Promise<boolean>;
  /** Removes copies if the disk has less free space than before. */
  readonly trim: () => Promise<void>;
};
