/** Buffers the desired state of a repository's followed tags and digests, and writes it in batches. */
import { Mutex } from "../../../shared/collections/mutex.ts";
import { type DesiredState, desiredKey, WANTED_IMAGES } from "../../../shared/crdt/wanted-images.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import { forEachYielding } from "../../cluster/runtime/for-each-yielding.ts";
import type { Timers } from "../../ports/timers.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { desiredStateOf } from "../upstreams/followed-tags.ts";
import type { DesiredStateCache } from "./desired-state-cache.ts";
import type { Listing } from "./listing.ts";

const BATCH_SIZE = 100;
/** Pause between batches, to leave most of `limits.changesPerSecond` to clients. */
const WRITE_PAUSE_MS = 100;

export type DesiredStatesDeps = {
  readonly metadata: Metadata;
  readonly timers: Timers;
  readonly desiredStateCache: DesiredStateCache;
};

export class DesiredStates {
  readonly #deps: DesiredStatesDeps;
  readonly #repo: RepositoryName;
  readonly #states = new Map<Tag | Digest, DesiredState>();
  /** The previously stored value of each entry that has unsaved changes. */
  readonly #unsaved = new Map<Tag | Digest, DesiredState | undefined>();
  readonly #saveMutex = new Mutex();

  constructor(deps: DesiredStatesDeps, repo: RepositoryName) {
    this.#deps = deps;
    this.#repo = repo;
  }

  get all(): ReadonlyMap<Tag | Digest, DesiredState> {
    return this.#states;
  }

  /** Loads what is wanted, and the tombstones of the names in the listing. */
  async load({ tags, versions, localTags }: Listing): Promise<void> {
    const { timers, desiredStateCache } = this.#deps;
    const names = new Set<Tag | Digest>();
    for (const listed of [tags.keys(), tags.values(), versions?.keys() ?? [], localTags]) {
      await forEachYielding(timers, listed, (name) => name !== undefined && names.add(name));
    }
    const states = await desiredStateCache.of(this.#repo, names);
    await forEachYielding(timers, states, ([name, state]) => state !== undefined && this.#states.set(name, state));
  }

  set(name: Tag | Digest, state: DesiredState | undefined): void {
    this.#unsaved.getOrInsert(name, this.#states.get(name));
    if (state === undefined) this.#states.delete(name);
    else this.#states.set(name, state);
  }

  async save(signal: AbortSignal): Promise<void> {
    await this.#saveMutex.run(async () => {
      while (this.#unsaved.size > 0) {
        const batch = this.#unsaved.entries().take(BATCH_SIZE).toArray();
        await this.#write(batch);
        for (const [name] of batch) this.#unsaved.delete(name);
        if (batch.length === BATCH_SIZE) await this.#deps.timers.sleep(WRITE_PAUSE_MS, signal);
      }
    });
  }

  async #write(batch: readonly (readonly [Tag | Digest, DesiredState | undefined])[]): Promise<void> {
    const { metadata } = this.#deps;
    await metadata.transact(metadata.self.node, async (transaction) => {
      // Use the disk reserve: on a full disk, the deletes that free space depend on these writes.
      await transaction.useDiskReserve();
      for (const [name, before] of batch) {
        // Skip an entry that another writer has changed since it was loaded: its value may be newer than this one.
        if ((await desiredStateOf(transaction, this.#repo, name))?.version !== before?.version) continue;
        const [key, state] = [desiredKey(this.#repo, name), this.#states.get(name)];
        await (state === undefined
          ? transaction.deleteDocument(WANTED_IMAGES, key)
          : transaction.putDocument(WANTED_IMAGES, key, state));
      }
    });
  }
}
