import type { Caller } from "../../../shared/auth/caller.ts";
import type { Page } from "../../storage/metadata/lists.ts";
import type { Conflict, MetadataReader } from "../../storage/metadata/metadata-reader.ts";
import { filteredPageOf, type ListPage } from "./list-page.ts";

/** Lists tags whose last moves did not see each other, with the versions that lost. The next push settles it. */
export class ListConflicts {
  readonly #reader: MetadataReader;

  constructor({ reader }: { readonly reader: MetadataReader }) {
    this.#reader = reader;
  }

  async run(page: Page, caller?: Caller): Promise<ListPage<Conflict>> {
    return await filteredPageOf(page, async (more) => await this.#reader.conflicts(more), {
      isShown: ({ repo }) => caller?.mayList(repo) ?? true,
      cursorOf: ({ repo, tag }) => `${repo}:${tag}`,
    });
  }
}
