import { LRUCache } from "lru-cache";
import {
  BLOB_MEMORY_BYTES_MAX,
  BLOB_READ_CHUNK_BYTES,
  MEDIUM_BLOB_BYTES_MAX,
  SMALL_BLOB_BYTES_MAX,
} from "../../../shared/limits.ts";
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import { type Digest, hasDigest } from "../../../shared/oci/digest.ts";
import type { StoredBlob } from "../../ports/blob-store.ts";

/** How many medium-sized blobs are remembered as having been read once. */
const BLOBS_SEEN_ONCE_MAX = 4_096;

/** With this many loads in progress, no further medium-sized blob is loaded. */
const LOADING_MAX = 2;

/**
 * Cache of blobs that were read recently. A digest always names the same bytes, so nothing here can be stale. Whether a
 * repository has the blob, and whether this node still has it, is looked up in the metadata before a byte is served.
 *
 * Bytes are hashed before they are cached, which detects corruption on the disk. A medium-sized blob is cached only
 * when it is read a second time, because hashing costs as much as sending, and most are read once.
 */
export class BlobCache {
  readonly #blobs = new LRUCache<string, Uint8Array>({ maxSize: BLOB_MEMORY_BYTES_MAX });
  readonly #seenOnce = new LRUCache<string, true>({ maxSize: BLOBS_SEEN_ONCE_MAX, sizeCalculation: () => 1 });
  #loading = 0;

  get(digest: Digest): Uint8Array | undefined {
    return this.#blobs.get(digest);
  }

  /** Reports whether a blob that is about to be read from the disk should be loaded. */
  shouldLoad(digest: Digest, size: number): boolean {
    if (size <= SMALL_BLOB_BYTES_MAX) return true;
    if (size > MEDIUM_BLOB_BYTES_MAX || this.#blobs.has(digest)) return false;
    if (this.#seenOnce.get(digest) !== undefined) return this.#loading < LOADING_MAX;
    this.#seenOnce.set(digest, true);
    return false;
  }

  /** Reads and caches all of `blob`. Returns `undefined` when the bytes do not match the digest. */
  async load(digest: Digest, blob: StoredBlob): Promise<Uint8Array | undefined> {
    this.#loading += 1;
    const bytes = await readWhole(blob).finally(() => (this.#loading -= 1));
    if (!hasDigest(bytes, digest)) return undefined;
    this.putVerified(digest, bytes);
    return bytes;
  }

  /** Wraps `blob` to read from the cache while it is cached. Chunks are copies, so a stalled reader retains only one. */
  readThrough(digest: Digest, blob: StoredBlob): StoredBlob {
    const copyOf = (start: number, end: number): Uint8Array | undefined => {
      const bytes = this.get(digest)?.subarray(start, Math.min(end, start + SMALL_BLOB_BYTES_MAX));
      return bytes === undefined ? undefined : Buffer.from(bytes);
    };
    return {
      ...blob,
      async *read({ start, end }) {
        for (let at = start; at < end; at += SMALL_BLOB_BYTES_MAX) {
          const chunk = copyOf(at, end);
          if (chunk === undefined) {
            yield* blob.read({ start: at, end });
            return;
          }
          yield chunk;
        }
      },
    };
  }

  /** Caches bytes that the caller has verified. They must not be modified afterwards. */
  putVerified(digest: Digest, bytes: Uint8Array): void {
    this.#blobs.set(digest, bytes, { size: Math.max(1, bytes.length) });
  }

  /** Must be called when the bytes on the disk are removed or may be corrupt. */
  forget(digest: Digest): void {
    this.#blobs.delete(digest);
  }
}

/** Reads all of `blob`, which must be at most medium-sized. */
async function readWhole(blob: StoredBlob): Promise<Uint8Array> {
  const bytes = Buffer.allocUnsafeSlow(blob.size);
  let at = 0;
  for await (const chunk of blob.read({ start: 0, end: blob.size })) {
    bytes.set(chunk, at);
    at += chunk.length;
  }
  return bytes;
}

export function inMemory(bytes: Uint8Array): StoredBlob {
  return {
    size: bytes.length,
    stamp: "memory",
    async *read({ start, end }: ByteSpan) {
      for (let at = start; at < end; at += BLOB_READ_CHUNK_BYTES) {
        yield await Promise.resolve(bytes.subarray(at, Math.min(end, at + BLOB_READ_CHUNK_BYTES)));
      }
    },
    close: async () => await Promise.resolve(),
  };
}
