import type { ServedManifest } from "./served-manifests.ts";

/** Sums one repository's manifests and blobs, each digest once. Manifests and tags may be added in any order. */
export class RepositorySize {
  sizeBytes = 0;
  /** The part that no tag keeps, directly or as a platform, blob or attachment of a tagged image. */
  untaggedBytes = 0;
  readonly #sizes = new Map<string, number>();
  readonly #tagged = new Set<string>();
  /** What each digest would keep, until it turns out to be tagged. */
  readonly #dependents = new Map<string, string[]>();

  /** `subject` is the image that the tag's name attaches the manifest to, as cosign's tags do. */
  addTag(digest: string, subject: string | undefined): void {
    if (subject === undefined) this.#markTagged(digest);
    else this.#link(subject, digest);
  }

  addManifest({ manifest, ...own }: ServedManifest): void {
    const blobs = [...(manifest?.blobs ?? []), ...(manifest?.others ?? [])];
    for (const { digest, size } of [own, ...blobs]) {
      if (this.#sizes.has(digest)) continue;
      this.#sizes.set(digest, size);
      this.sizeBytes += size;
      if (!this.#tagged.has(digest)) this.untaggedBytes += size;
    }
    for (const { digest } of [...blobs, ...(manifest?.children ?? [])]) this.#link(own.digest, digest);
    if (manifest?.subject !== undefined) this.#link(manifest.subject.digest, own.digest);
  }

  #link(owner: string, dependent: string): void {
    if (this.#tagged.has(owner)) this.#markTagged(dependent);
    else if (!this.#tagged.has(dependent)) this.#dependents.getOrInsert(owner, []).push(dependent);
  }

  #markTagged(root: string): void {
    const queue = [root];
    for (const digest of queue) {
      if (this.#tagged.has(digest)) continue;
      this.#tagged.add(digest);
      this.untaggedBytes -= this.#sizes.get(digest) ?? 0;
      for (const dependent of this.#dependents.get(digest) ?? []) queue.push(dependent);
      this.#dependents.delete(digest);
    }
  }
}
