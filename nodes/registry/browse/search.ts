import type { FoundRepositoriesJson } from "../../../shared/api/images.ts";
import type { Caller } from "../../../shared/auth/caller.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import type { Lists, Page } from "../../storage/reader/lists.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import { filteredPageOf, type ListPage } from "../lists/list-page.ts";
import { repositorySearchOf, tagMatcherOf } from "./search-terms.ts";

const PREVIEW_TAGS = 4;

type SearchDeps = { readonly reader: MetadataReader; readonly lists: Lists };
type FoundRepository = FoundRepositoriesJson["repositories"][number];

/** Searches for repository or tag names that contain every word of a query. It scans the store's keys in order. */
export class Search {
  readonly #deps: SearchDeps;

  constructor(deps: SearchDeps) {
    this.#deps = deps;
  }

  async repositories(text: string, page: Page, caller: Caller): Promise<ListPage<FoundRepository>> {
    const { reader, lists } = this.#deps;
    const { matches } = await repositorySearchOf(text, this.#deps, caller);
    const prefixes = caller.listPrefixes();
    const { entries, hasMore } = await filteredPageOf(page, async (next) => await lists.repositories(next, prefixes), {
      isShown: (repo) => matches(repo) && caller.mayList(repo),
      cursorOf: (repo) => repo,
    });
    const found = entries.map(async (name) => ({
      name,
      ...(await reader.repositoryRow(name)),
      firstTags: [...(await lists.tags(name, { limit: PREVIEW_TAGS }))],
    }));
    return { entries: await Promise.all(found), hasMore };
  }

  async exists(repo: RepositoryName): Promise<boolean> {
    return await this.#deps.reader.repositoryExists(repo);
  }

  /** @throws {RegistryError} `NAME_UNKNOWN` */
  async tags(repo: RepositoryName, text: string, page: Page): Promise<ListPage<Tag>> {
    const { reader, lists } = this.#deps;
    if (!(await reader.repositoryExists(repo))) throw new RegistryError("NAME_UNKNOWN", { name: repo });
    return await filteredPageOf(page, async (nextPage) => await lists.tags(repo, nextPage), {
      isShown: await tagMatcherOf(text, repo, reader),
      cursorOf: (tag) => tag,
    });
  }
}
