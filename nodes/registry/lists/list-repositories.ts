import type { Caller } from "../../../shared/auth/caller.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Lists, Page } from "../../storage/reader/lists.ts";
import { filteredPageOf, type ListPage } from "./list-page.ts";

/** Repositories that hold a manifest, in byte order. */
export class ListRepositories {
  readonly #lists: Lists;

  constructor({ lists }: { readonly lists: Lists }) {
    this.#lists = lists;
  }

  async run(page: Page, caller?: Caller): Promise<ListPage<RepositoryName>> {
    return await filteredPageOf(page, async (more) => await this.#lists.repositories(more), {
      isShown: (repo) => caller?.mayList(repo) ?? true,
      cursorOf: (repo) => repo,
    });
  }
}
