import { type Digest, digestOf } from "../shared/oci/digest.ts";

const digests = new WeakMap<Uint8Array, Digest>();

/** Hashes each buffer once, since many tests and nodes share it. A test that needs other bytes changes a copy. */
export function fixtureDigest(blob: Uint8Array): Digest {
  return digests.getOrInsertComputed(blob, () => digestOf(blob));
}
