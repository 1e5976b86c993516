/**
 * Tracks the images whose manifests were read recently, to predict from a requested layer which ones will follow.
 *
 * A blob request does not identify its image or, behind a proxy, its client. So a layer is predicted only if it follows
 * the requested one in every recent image containing it. For a shared base layer, that is the rest of the base.
 */
import { LRUCache } from "lru-cache";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Clock } from "../../ports/clock.ts";
import type { SizedBlob } from "../../storage/images/repository-graph.ts";

export const IMAGE_TTL_MS = 5 * 60_000;
/** The maximum number of blobs tracked across all images. */
const BLOBS_MAX = 10_000;

export type RecentImage = {
  readonly repo: RepositoryName;
  /** The layers in order, then the config, so that a config request predicts nothing. */
  readonly blobs: readonly Digest[];
  /** Layers that are not stored locally and have not been predicted yet. */
  readonly missing: Set<SizedBlob>;
  readonly readMs: number;
};

export class RecentImages {
  readonly #clock: Clock;
  readonly #byBlob = new Map<string, Set<RecentImage>>();
  /** Images that may still have missing layers. */
  readonly #incomplete = new Set<RecentImage>();
  readonly #images = new LRUCache<string, RecentImage>({
    maxSize: BLOBS_MAX,
    sizeCalculation: ({ blobs }) => 1 + blobs.length,
    dispose: (image) => this.#unindex(image),
  });

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(manifest: Digest, image: RecentImage): void {
    for (const blob of image.blobs) this.#byBlob.getOrInsert(keyOf(image.repo, blob), new Set()).add(image);
    this.#incomplete.add(image);
    this.#images.set(keyOf(image.repo, manifest), image);
  }

  /** Returns the missing layers that a client will ask for after `layer`, in order, and each only once. */
  takeLayersAfter(repo: RepositoryName, layer: Digest): readonly SizedBlob[] {
    if (!this.#isAnyIncomplete()) return [];
    const images = this.#byBlob.get(keyOf(repo, layer)) ?? [];
    // Any unexpired image will do, because only layers common to all are returned. Expired images come first.
    for (const image of images) {
      if (this.#isExpired(image)) {
        this.#unindex(image);
        continue;
      }
      const later = [...image.missing].filter(({ digest }) =>
        images.values().every(({ blobs }) => blobs.indexOf(digest) > blobs.indexOf(layer)),
      );
      for (const blob of later) image.missing.delete(blob);
      return later;
    }
    return [];
  }

  /** Fast path: a node that stores all recent layers skips the index lookup on each blob read. */
  #isAnyIncomplete(): boolean {
    for (const image of this.#incomplete) {
      if (image.missing.size > 0 && !this.#isExpired(image)) return true;
      this.#incomplete.delete(image);
    }
    return false;
  }

  #isExpired({ readMs }: RecentImage): boolean {
    return this.#clock.monotonicMs() - readMs > IMAGE_TTL_MS;
  }

  #unindex(image: RecentImage): void {
    this.#incomplete.delete(image);
    for (const blob of image.blobs) {
      const key = keyOf(image.repo, blob);
      const images = this.#byBlob.get(key);
      images?.delete(image);
      if (images?.size === 0) this.#byBlob.delete(key);
    }
  }
}

function keyOf(repo: RepositoryName, digest: Digest): string {
  return `${repo} ${digest}`;
}
