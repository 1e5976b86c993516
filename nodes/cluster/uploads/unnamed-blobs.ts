/**
 * Tracks blobs that were uploaded to this node, or copied to it during a push, and that no manifest of their repository
 * references yet. Most are referenced within a second, so the list is kept in memory and adds no writes to a push. The
 * rest are persisted periodically. Untracked blobs are left to normal garbage collection.
 */
import { Mutex } from "../../../shared/collections/mutex.ts";
import { type Digest, isDigest } from "../../../shared/oci/digest.ts";
import { readManifest } from "../../../shared/oci/manifest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Clock } from "../../ports/clock.ts";
import type { ImageChange } from "../../storage/feed/image-changes.ts";
import type { ManifestName, SizedBlob } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { readState, saveState } from "../../storage/metadata/saved-state.ts";
import { type Push, Pushes } from "./pushes.ts";

const BLOBS_MAX = 50_000;
/** Only the largest blobs are saved. */
const SAVED_MAX = 2_000;

export type UnnamedBlob = SizedBlob & {
  readonly repos: Set<RepositoryName>;
  /** The pushes that rely on the blob. */
  readonly pushes: Set<Push>;
  /** Whether it is about to be removed. Then it counts against no quota, unless a client asks for it again. */
  isBeingRemoved: boolean;
};

type UnnamedBlobsDeps = {
  readonly metadata: Pick<Metadata, "self" | "reader" | "transact" | "changeLog">;
  readonly clock: Clock;
};

export class UnnamedBlobs {
  readonly pushes: Pushes;
  readonly #deps: UnnamedBlobsDeps;
  readonly #blobs = new Map<Digest, UnnamedBlob>();
  readonly #mutex = new Mutex();
  /** New blobs and manifests that `update` has yet to match against each other. */
  readonly #newBlobs = new Set<UnnamedBlob>();
  readonly #newManifests = new Set<ManifestName>();
  #savedJson = "[]";
  #totalBytes = 0;

  private constructor(deps: UnnamedBlobsDeps) {
    this.#deps = deps;
    this.pushes = new Pushes(deps);
    deps.metadata.changeLog.onAppended((changes) => this.#onChanges(changes));
  }

  static async open(deps: UnnamedBlobsDeps): Promise<UnnamedBlobs> {
    const unnamed = new UnnamedBlobs(deps);
    const { blobs = [], isFinal, isOfLastProcess } = (await readState(deps.metadata, "unnamed")) ?? {};
    for (const blob of blobs) for (const repo of blob.repos) unnamed.add(unnamed.pushes.restore(repo), blob);
    // The list from a clean stop is exact, so its blobs need no recheck.
    if (isFinal === true && isOfLastProcess === true) unnamed.#newBlobs.clear();
    unnamed.#savedJson = JSON.stringify(blobs);
    return unnamed;
  }

  get totalBytes(): number {
    return this.#totalBytes;
  }

  add(push: Push, { digest, size }: SizedBlob): void {
    if (!this.#blobs.has(digest)) this.#totalBytes += size;
    const blob = this.#blobs.getOrInsert(digest, {
      digest,
      size,
      repos: new Set(),
      pushes: new Set(),
      isBeingRemoved: false,
    });
    blob.repos.add(push.repo);
    this.#attachToPush(blob, push);
    this.#newBlobs.add(blob);
    if (this.#blobs.size > BLOBS_MAX) this.forget(this.#blobs.keys().next().value ?? digest);
  }

  /** Records that a client will not upload the blob, because it has found or mounted it. */
  noteUsed(repo: RepositoryName, digest: Digest): void {
    const blob = this.#blobs.get(digest);
    if (blob !== undefined) this.#attachToPush(blob, this.pushes.join(repo));
  }

  has(digest: Digest): boolean {
    return this.#blobs.has(digest);
  }

  forget(digest: Digest): void {
    this.#totalBytes -= this.#blobs.get(digest)?.size ?? 0;
    this.#blobs.delete(digest);
  }

  /** Until `update` has run, these may include blobs that a manifest names. */
  list(): readonly UnnamedBlob[] {
    return [...this.#blobs.values()];
  }

  /** Reports whether the blob is in the list, and all pushes that relied on it have timed out. */
  isAbandoned(digest: Digest): boolean {
    return (
      this.#blobs
        .get(digest)
        ?.pushes.values()
        .every((push) => this.pushes.isAbandoned(push)) ?? false
    );
  }

  /** Stops tracking blobs that a manifest now references. */
  async update(): Promise<void> {
    await this.#mutex.run(async () => {
      for (const name of takeAll(this.#newManifests)) if (this.#blobs.size > 0) await this.#dropPartsOf(name);
      for (const blob of takeAll(this.#newBlobs)) if (this.#blobs.get(blob.digest) === blob) await this.#recheck(blob);
    });
  }

  /** Saves the blobs that `shouldSave` selects for the next start, unless the list is unchanged. */
  async save(shouldSave: (blob: UnnamedBlob) => boolean, { isFinal = false } = {}): Promise<void> {
    const largest = this.list()
      .filter(shouldSave)
      .toSorted((left, right) => right.size - left.size);
    const blobs = largest.slice(0, SAVED_MAX).map(({ digest, size, repos }) => ({ digest, size, repos: [...repos] }));
    const text = JSON.stringify(blobs);
    const isNew = text !== this.#savedJson || (isFinal && blobs.length > 0);
    if (isNew) await saveState(this.#deps.metadata, "unnamed", { blobs, isFinal });
    this.#savedJson = text;
  }

  #attachToPush(blob: UnnamedBlob, push: Push): void {
    for (const earlier of blob.pushes) if (this.pushes.isAbandoned(earlier)) blob.pushes.delete(earlier);
    blob.pushes.add(push);
    blob.isBeingRemoved = false;
  }

  #onChanges(changes: readonly ImageChange[]): void {
    if (this.#blobs.size === 0) return;
    for (const { kind, repo, digest } of changes) {
      if (kind === "blob-removed") this.forget(digest);
      if (kind === "manifest") this.#newManifests.add({ repo, digest });
    }
  }

  /** Untracks the manifest's blobs. Reads its raw content, which is still stored if the manifest was deleted. */
  async #dropPartsOf({ repo, digest }: ManifestName): Promise<void> {
    const content = await this.#deps.metadata.reader.contentRow(digest);
    const manifest = content && readManifest(content.bytes, content.mediaType);
    if (manifest === undefined) return;
    for (const part of [...manifest.blobs, ...manifest.others, ...manifest.external]) {
      if (isDigest(part.digest)) this.#drop(repo, part.digest);
    }
  }

  async #recheck({ digest, repos }: UnnamedBlob): Promise<void> {
    const { reader } = this.#deps.metadata;
    if ((await reader.blobSize(digest)) === undefined) return this.forget(digest);
    for (const repo of repos) if (await reader.referencesBlob(repo, digest)) this.#drop(repo, digest);
  }

  #drop(repo: RepositoryName, digest: Digest): void {
    const repos = this.#blobs.get(digest)?.repos;
    repos?.delete(repo);
    if (repos?.size === 0) this.forget(digest);
  }
}

function takeAll<Item>(items: Set<Item>): readonly Item[] {
  const taken = [...items];
  items.clear();
  return taken;
}
