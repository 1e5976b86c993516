/** Loads images for the feed's subscribers. Caches recent loads, so subscribers at the same position share reads. */
import { LRUCache } from "lru-cache";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { ChangeLog } from "../../storage/feed/change-log.ts";
import { distinct, formatManifestName, type Image, type Images, type Relation } from "../../storage/images/images.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";

const CACHE_ENTRIES_MAX = 2_048;

/** A cached load. `position` is the end of the change log at the time when the load began. */
type Load = { readonly position: number; readonly images: ReturnType<Images["load"]> };

export class ImageLoader {
  readonly #images: Images;
  readonly #log: ChangeLog;
  readonly #loads = new LRUCache<string, Load>({ max: CACHE_ENTRIES_MAX });
  readonly #lastChanges = new Map<RepositoryName, number>();

  constructor(images: Images, log: ChangeLog) {
    this.#images = images;
    this.#log = log;
    log.onAppended((changes) => {
      for (const { kind, repo } of changes) {
        if (repo !== undefined && kind !== "upload-linked") this.#lastChanges.set(repo, log.head);
      }
      if (this.#lastChanges.size > CACHE_ENTRIES_MAX) this.clear();
    });
  }

  clear(): void {
    this.#loads.clear();
    this.#lastChanges.clear();
  }

  /** The result reflects at least the changes before `position`. The feed delivers later ones afterwards. */
  async load(names: readonly ManifestName[], relation: Relation, position: number): Promise<readonly Image[]> {
    const keyOf = (name: ManifestName): string => `${relation} ${formatManifestName(name)}`;
    const cached = names.map((name) => {
      const load = this.#loads.get(keyOf(name));
      const minPosition = Math.min(position, this.#lastChanges.get(name.repo) ?? 0);
      return load !== undefined && load.position >= minPosition ? load : undefined;
    });
    const missing = names.filter((_, index) => cached[index] === undefined);
    const fresh = { position: this.#log.head, images: this.#images.load(missing, relation) };
    for (const name of missing) this.#loads.set(keyOf(name), fresh);
    try {
      const found = names.map(
        async (name, index) => (await (cached[index] ?? fresh).images).get(formatManifestName(name)) ?? [],
      );
      return distinct((await Promise.all(found)).flat());
    } catch (cause) {
      this.clear();
      throw cause;
    }
  }
}
