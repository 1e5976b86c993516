import { createHash } from "node:crypto";

import type { SupportedDescriptor } from "../../../shared/oci/descriptor.ts";
import { algorithmOf, hexOf } from "../../../shared/oci/digest.ts";

/** The bytes do not match their descriptor. */
export class ContentMismatchError extends Error {
  override readonly name = "ContentMismatchError";
}

/** Passes `bytes` on, and throws {@link ContentMismatchError} instead of ending when they do not match `descriptor`. */
export async function* verifyStream(
  descriptor: Pick<SupportedDescriptor, "digest" | "size">,
  bytes: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  const { digest, size } = descriptor;
  const hash = createHash(algorithmOf(digest));
  let seen = 0;
  for await (const chunk of bytes) {
    seen += chunk.length;
    if (seen > size) throw new ContentMismatchError(`${digest} is longer than the ${size} bytes it should have`);
    hash.update(chunk);
    yield chunk;
  }
  if (seen !== size) throw new ContentMismatchError(`${digest} ends after ${seen} of ${size} bytes`);
  const actual = hash.digest("hex");
  if (actual !== hexOf(digest)) throw new ContentMismatchError(`${digest} has wrong content, with digest ${actual}`);
}

/** Returns the hash in hex. */
export async function hashStream(chunks: AsyncIterable<Uint8Array>, algorithm = "sha256"): Promise<string> {
  const hash = createHash(algorithm);
  for await (const chunk of chunks) hash.update(chunk);
  return hash.digest("hex");
}
