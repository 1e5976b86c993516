/** The bytes that count against one quota: every digest once, however many manifests name it. */
import type { Digest } from "../../../shared/oci/digest.ts";
import type { SizedBlob } from "../../storage/images/repository-graph.ts";

type Counted = SizedBlob & { references: number };

export class QuotaLedger {
  readonly #counted = new Map<Digest, Counted>();
  readonly #byOwner = new Map<string | symbol, readonly Counted[]>();
  #usedBytes = 0;

  get usedBytes(): number {
    return this.#usedBytes;
  }

  /** Returns 0 for what is not counted. */
  sizeOf(digest: Digest): number {
    return this.#counted.get(digest)?.size ?? 0;
  }

  /** Returns by how much these distinct parts would raise the usage. */
  bytesAddedBy(parts: readonly SizedBlob[]): number {
    return parts.reduce((sum, { digest, size }) => (this.#counted.has(digest) ? sum : sum + size), 0);
  }

  /** Replaces the parts of an owner: a manifest, or a push in progress. */
  set(owner: string | symbol, parts: readonly SizedBlob[]): void {
    for (const counted of this.#byOwner.get(owner) ?? []) this.#release(counted);
    if (parts.length === 0) this.#byOwner.delete(owner);
    else {
      this.#byOwner.set(
        owner,
        parts.map((part) => this.#acquire(part)),
      );
    }
  }

  #acquire({ digest, size }: SizedBlob): Counted {
    const counted = this.#counted.getOrInsert(digest, { digest, size, references: 0 });
    if (counted.references === 0) this.#usedBytes += size;
    counted.references += 1;
    return counted;
  }

  #release(counted: Counted): void {
    counted.references -= 1;
    if (counted.references > 0) return;
    this.#usedBytes -= counted.size;
    this.#counted.delete(counted.digest);
  }
}
