/** The disk cache of one process on S3, in memory and without a limit. It downloads a whole blob before it serves it. */
import type { StoredBlob } from "../../nodes/ports/blob-store.ts";
import type { CacheSource, DiskCache } from "../../nodes/ports/disk-cache.ts";
import { totalSize } from "../../shared/collections/total-size.ts";
import { algorithmOf, type Digest } from "../../shared/oci/digest.ts";
import { SimFile } from "./sim-file.ts";

export class SimDiskCache implements DiskCache {
  readonly #copies = new Map<Digest, SimFile>();
  /** Downloads under way. One that `remove` has taken out keeps no copy. */
  readonly #fills = new Map<CacheSource, Digest>();

  readonly bytes = (): number => totalSize(this.#copies.values());

  readonly digests = (): readonly Digest[] => [...this.#copies.keys(), ...this.#fills.values()];

  readonly has = (digest: Digest): boolean => this.digests().includes(digest);

  readonly open = async (digest: Digest): Promise<StoredBlob | undefined> => {
    const file = this.#copies.get(digest);
    if (file === undefined) return undefined;
    const atOnce = async (): Promise<void> => await Promise.resolve();
    return { size: file.size, stamp: "cached", read: (span) => file.read(span, atOnce), close: atOnce };
  };

  readonly fill = async (digest: Digest, source: CacheSource): Promise<StoredBlob | undefined> => {
    this.#fills.set(source, digest);
    try {
      const file = await download(digest, source);
      if (file !== undefined && this.#fills.has(source)) this.#copies.set(digest, file);
    } finally {
      this.#fills.delete(source);
    }
    return await this.open(digest);
  };

  readonly distrust = (): void => undefined;

  readonly remove = async (digest: Digest): Promise<boolean> => {
    for (const [source, filled] of this.#fills) if (filled === digest) this.#fills.delete(source);
    this.#copies.delete(digest);
    return true;
  };

  readonly trim = async (): Promise<void> => await Promise.resolve();
}

/** Returns `undefined` if the blob is missing or corrupt. */
async function download(digest: Digest, source: CacheSource): Promise<SimFile | undefined> {
  const blob = await source.download();
  if (blob === undefined) return undefined;
  const file = new SimFile();
  try {
    for await (const chunk of blob.read({ start: 0, end: blob.size })) file.append(chunk);
  } finally {
    await blob.close();
  }
  const isValid = file.digest(algorithmOf(digest)) === digest;
  await source.onHashed(isValid, blob.stamp);
  return isValid ? file : undefined;
}
