/**
 * Opens blobs and checks them on the way. At every opening the stored size is compared with the metadata, and
 * `verified-blobs.ts` decides when the bytes are hashed. A blob that fails either check is lost (`blob-integrity.ts`).
 *
 * A remote store keeps its own checksums, and every byte read from it takes time and may be billed. So its blobs are
 * hashed while they are served instead of before, and the scrubber only checks their sizes.
 */
import { SMALL_BLOB_BYTES_MAX } from "../../../shared/limits.ts";
import { type Digest, hasDigest } from "../../../shared/oci/digest.ts";
import type { StoredBlob } from "../../ports/blob-store.ts";
import { inMemory } from "./blob-cache.ts";
import type { BlobIntegrity } from "./blob-integrity.ts";
import type { BlobState } from "./blob-state.ts";
import type { BlobCheck } from "./verified-blobs.ts";
import { verifyReads } from "./watch-reads.ts";

/** What one request to a remote store counts for in the scrubber's pace. */
const REMOTE_CHECK_COST_BYTES = 1024 * 1024;

/** Is waited for after each chunk that was read. */
export type Pace = (bytes: number) => Promise<void>;

/** A `routine` check does not download the blobs of a remote store. */
export type ScrubDepth = "full" | "routine";

/** `size` reads no bytes. `pull` also hashes a file that a pull would hash first: a changed one, or after a start. */
export type ConfirmDepth = "size" | "pull";

export class BlobReader {
  readonly #state: BlobState;
  readonly #integrity: BlobIntegrity;

  constructor(state: BlobState, integrity: BlobIntegrity) {
    this.#state = state;
    this.#integrity = integrity;
  }

  async open(digest: Digest): Promise<StoredBlob | undefined> {
    const { store, metadata, cache, lost, orphaned } = this.#state;
    // An object that was reported missing may be back, and no start looks for it.
    if (store.isRemote && lost.has(digest)) orphaned.add(digest);
    if (orphaned.has(digest)) await this.#integrity.adopt(digest);
    const row = await metadata.reader.blob(digest);
    if (row === undefined) return undefined;
    // Only small blobs: a stalled reader keeps its blob in memory after the cache has dropped it.
    const cached = row.size <= SMALL_BLOB_BYTES_MAX ? cache.get(digest) : undefined;
    if (cached !== undefined) return inMemory(cached);
    return row.isInline ? await this.#openRow(digest, row.size) : await this.#openStored(digest, row.size);
  }

  async scrub(digest: Digest, pace: Pace, depth: ScrubDepth): Promise<BlobCheck | undefined> {
    const row = await this.#state.metadata.reader.blob(digest);
    if (row === undefined) return undefined;
    if (row.isInline) {
      await pace(row.size);
      // Bypasses the cache, which is for blobs that clients read.
      return (await this.#validRow(digest, row.size)) === undefined ? "corrupt" : "valid";
    }
    const blob = await this.#openSized(digest, row.size);
    if (typeof blob === "string") return blob;
    try {
      if (depth === "full" || !this.#state.store.isRemote) return await this.#check(digest, blob, pace);
      await pace(REMOTE_CHECK_COST_BYTES);
      return "valid";
    } finally {
      await blob.close();
    }
  }

  /** Unlike `open`, never answers from memory. */
  async confirm(digest: Digest, depth: ConfirmDepth): Promise<boolean> {
    const { metadata, store, verified } = this.#state;
    const row = await metadata.reader.blob(digest);
    if (row === undefined) return false;
    if (row.isInline) return depth === "size" || (await this.#validRow(digest, row.size)) !== undefined;
    const blob = await this.#openSized(digest, row.size);
    if (typeof blob === "string") return false;
    try {
      if (depth === "size" || store.isRemote || verified.isTrusted(digest, blob.stamp)) return true;
      return (await this.#check(digest, blob)) === "valid";
    } finally {
      await blob.close();
    }
  }

  async #openRow(digest: Digest, size: number): Promise<StoredBlob | undefined> {
    const bytes = await this.#validRow(digest, size);
    if (bytes === undefined) return undefined;
    this.#state.cache.keepHashed(digest, bytes);
    return inMemory(bytes);
  }

  async #validRow(digest: Digest, size: number): Promise<Uint8Array | undefined> {
    const bytes = await this.#integrity.readRow(digest);
    if (bytes !== undefined && hasDigest(bytes, digest)) return bytes;
    return await this.#integrity.lose(digest, "row", { size, found: bytes === undefined ? "nothing" : "other bytes" });
  }

  async #openStored(digest: Digest, size: number): Promise<StoredBlob | undefined> {
    const { store, cache, verified } = this.#state;
    const blob = await this.#openSized(digest, size);
    if (typeof blob === "string") return undefined;
    if (cache.wants(digest, size)) return await this.#load(digest, blob);
    if (verified.isTrusted(digest, blob.stamp)) return blob;
    if (!store.isRemote) return (await this.#isValid(digest, blob)) ? blob : undefined;
    return verifyReads(blob, digest, async (isValid) => {
      if (isValid) verified.trust(digest, blob.stamp);
      else await this.#loseCorrupt(digest, blob);
    });
  }

  async #openSized(digest: Digest, size: number): Promise<StoredBlob | "corrupt" | "unreadable"> {
    const blob = await this.#integrity.openStored(digest);
    if (blob === "unreadable" || blob?.size === size) return blob;
    await blob?.close();
    await this.#integrity.lose(digest, { stamp: blob?.stamp }, { size, found: blob?.size ?? "nothing" });
    return "corrupt";
  }

  /** Reports whether the bytes match the digest, and closes the blob if they do not. */
  async #isValid(digest: Digest, blob: StoredBlob): Promise<boolean> {
    let isValid = false;
    try {
      isValid = (await this.#check(digest, blob)) === "valid";
    } finally {
      if (!isValid) await blob.close();
    }
    return isValid;
  }

  async #check(digest: Digest, blob: StoredBlob, pace?: Pace): Promise<BlobCheck> {
    const check = await this.#state.verified.check(digest, blob, pace);
    if (check === "corrupt") await this.#loseCorrupt(digest, blob);
    return check;
  }

  /** Loads `blob` into the cache, and returns what to read it from. Closes it unless that is `blob` itself. */
  async #load(digest: Digest, blob: StoredBlob): Promise<StoredBlob | undefined> {
    const loading = this.#state.cache.load(digest, blob);
    const bytes = await loading.catch((cause: unknown) => this.#integrity.noteUnreadable(digest, cause));
    if (bytes instanceof Uint8Array && blob.size > SMALL_BLOB_BYTES_MAX) return blob;
    await blob.close();
    if (bytes === "unreadable") return undefined;
    return bytes === undefined ? await this.#loseCorrupt(digest, blob) : inMemory(bytes);
  }

  async #loseCorrupt(digest: Digest, { stamp, size }: StoredBlob): Promise<undefined> {
    return await this.#integrity.lose(digest, { stamp }, { size, found: "other bytes" });
  }
}
