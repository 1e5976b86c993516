/**
 * A hash that can be rewound: when an upload request is interrupted, the file is truncated, and the hash has to match.
 * Copying a native hash's state costs a third of a microsecond, so a checkpoint is kept every 64 MiB. A rewind re-reads
 * at most that much, and 100 GB need about 1,500 small checkpoints. WebAssembly hashes, whose state could even be saved
 * to disk, would make every upload's hashing five times slower.
 */
import { createHash, type Hash } from "node:crypto";

import { type Digest, type DigestAlgorithm, digestFromHex } from "../../../shared/oci/digest.ts";

const CHECKPOINT_BYTES = 64 * 1024 * 1024;

type Checkpoint = { readonly length: number; readonly hash: Hash };

export class CheckpointedHash {
  readonly #algorithm: DigestAlgorithm;
  readonly #checkpoints: Checkpoint[] = [];
  #hash: Hash;
  #length = 0;

  constructor(algorithm: DigestAlgorithm) {
    this.#algorithm = algorithm;
    this.#hash = createHash(algorithm);
  }

  get length(): number {
    return this.#length;
  }

  update(bytes: Uint8Array): void {
    this.#hash.update(bytes);
    this.#length += bytes.length;
    if (this.#length - (this.#checkpoints.at(-1)?.length ?? 0) < CHECKPOINT_BYTES) return;
    this.#checkpoints.push({ length: this.#length, hash: this.#hash.copy() });
  }

  /** Rewinds to the last checkpoint at or before `length`. The caller resumes hashing at `this.length`. */
  rewind(length: number): void {
    if (length >= this.#length) return;
    while ((this.#checkpoints.at(-1)?.length ?? 0) > length) this.#checkpoints.pop();
    const last = this.#checkpoints.at(-1);
    this.#hash = last === undefined ? createHash(this.#algorithm) : last.hash.copy();
    this.#length = last?.length ?? 0;
  }

  /** The digest of what was hashed so far; more may follow. */
  digest(): Digest {
    return digestFromHex(this.#algorithm, this.#hash.copy().digest("hex"));
  }
}
