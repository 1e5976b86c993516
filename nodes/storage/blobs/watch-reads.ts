import { createHash } from "node:crypto";
import { algorithmOf, type Digest, hexOf } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { StoredBlob } from "../../ports/blob-store.ts";
import type { BlobCheck } from "./running-check.ts";

/** A read has returned bytes of a blob that then turned out not to match its digest. */
export class CorruptBlobError extends RegistryError {}

/** The error for a reader of a blob that has failed its check. */
export function failedCheckError(digest: Digest, result: BlobCheck): RegistryError {
  const ErrorClass = result === "corrupt" ? CorruptBlobError : RegistryError;
  return new ErrorClass("UNAVAILABLE", { digest }, { message: `the stored blob is ${result}` });
}

/** Wraps `blob` to call `onFailed` whenever a read fails. The reader still gets the error. */
export function watchReads(blob: StoredBlob, onFailed: (cause: unknown) => void): StoredBlob {
  const fail = (cause: unknown): never => {
    onFailed(cause);
    throw cause;
  };
  const { sendTo } = blob;
  return {
    ...blob,
    async *read(span) {
      try {
        yield* blob.read(span);
      } catch (cause) {
        fail(cause);
      }
    },
    ...(sendTo === undefined ? {} : { sendTo: (span, target) => sendTo(span, target)?.catch(fail) }),
  };
}

/** Wraps `blob` to hash every full read. A read of corrupt bytes throws instead of yielding its last chunk. */
export function verifyReads(
  blob: StoredBlob,
  digest: Digest,
  onHashed: (isValid: boolean) => Promise<void>,
): StoredBlob {
  async function* readAll(): AsyncGenerator<Uint8Array, void> {
    const hash = createHash(algorithmOf(digest));
    let left = blob.size;
    for await (const chunk of blob.read({ start: 0, end: blob.size })) {
      hash.update(chunk);
      left -= chunk.length;
      if (left === 0) {
        const isValid = hash.digest("hex") === hexOf(digest);
        await onHashed(isValid);
        if (!isValid) throw failedCheckError(digest, "corrupt");
      }
      yield chunk;
    }
  }
  return { ...blob, read: (span) => (span.start === 0 && span.end === blob.size ? readAll() : blob.read(span)) };
}
