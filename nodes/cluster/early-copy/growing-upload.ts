import { RPC_BLOB_CHUNK_BYTES } from "../../../shared/limits.ts";
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import type { UploadedBytes } from "../../storage/uploads/upload-observer.ts";
import { Notifier } from "../runtime/notifier.ts";

type State = { readonly kind: "growing" | "withdrawn" } | { readonly kind: "committed"; readonly digest: Digest };

/**
 * A client's upload, as other nodes read it. They read its file, each at its own pace.
 * Unlike a `GrowingBlob` it has no known size and withholds no bytes: its readers verify the bytes themselves.
 */
export class GrowingUpload {
  readonly #blobs: Pick<Blobs, "open">;
  readonly #readers = new Set<Notifier>();
  #staged: UploadedBytes;
  #state: State = { kind: "growing" };
  #size: number;
  #notifiedBytes = 0;

  constructor(blobs: Pick<Blobs, "open">, staged: UploadedBytes) {
    this.#blobs = blobs;
    this.#staged = staged;
    this.#size = staged.size();
  }

  get size(): number {
    return this.#size;
  }

  /** Reports new bytes. `staged` is a different object after an idle session's file was reopened. */
  grow(staged: UploadedBytes): void {
    this.#staged = staged;
    this.#size = staged.size();
    if (staged.size() < this.#notifiedBytes + RPC_BLOB_CHUNK_BYTES) return;
    this.#notifiedBytes = staged.size();
    for (const reader of this.#readers) reader.notify();
  }

  /** Reports that the upload is stored. Readers continue from the stored blob. */
  commit(digest: Digest): void {
    this.#settle({ kind: "committed", digest });
  }

  /** Fails the readers, unless the upload was committed. */
  withdraw(): void {
    this.#settle({ kind: "withdrawn" });
  }

  /** Each chunk is valid until the next is asked for. @throws {RegistryError} `BLOB_UPLOAD_UNKNOWN` when withdrawn. */
  async *read({ start, end }: ByteSpan, signal: AbortSignal): AsyncGenerator<Uint8Array, void> {
    const changed = new Notifier();
    this.#readers.add(changed);
    using _ = { [Symbol.dispose]: () => this.#readers.delete(changed) };
    let offset = start;
    while (this.#state.kind === "growing") {
      offset = yield* this.#readStaged(offset, Math.min(end, this.#size));
      if (offset >= end) return;
      await changed.next(signal);
      signal.throwIfAborted();
    }
    const stored = this.#state.kind === "committed" ? await this.#blobs.open(this.#state.digest) : undefined;
    if (stored === undefined) throw new RegistryError("BLOB_UPLOAD_UNKNOWN");
    try {
      if (offset < stored.size) yield* stored.read({ start: offset, end: Math.min(end, stored.size) });
    } finally {
      await stored.close();
    }
  }

  /** Returns the offset reached. */
  async *#readStaged(start: number, end: number): AsyncGenerator<Uint8Array, number> {
    let offset = start;
    try {
      for await (const chunk of start < end ? this.#staged.read({ start, end }) : []) {
        if (this.#state.kind === "withdrawn") break;
        offset += chunk.length;
        yield chunk;
      }
    } catch {
      // The file is being committed, truncated or closed. The upload's next event decides how to continue.
    }
    return offset;
  }

  #settle(state: State): void {
    if (this.#state.kind === "growing") this.#state = state;
    for (const reader of this.#readers) reader.notify();
  }
}
