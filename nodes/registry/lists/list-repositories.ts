import type { Caller } from "../../../shared/auth/caller.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Lists, Page } from "../../storage/reader/lists.ts";
import { filteredPageOf, type ListPage } from "./list-page.ts";

type Deps = { readonly lists: Lists };

/** Lists the repositories that have a manifest, in byte order. */
export async function listRepositories(
  { lists }: Deps,
  page: Page,
  caller?: Caller,
): Promise<ListPage<RepositoryName>> {
  const prefixes = caller?.listPrefixes();
  return await filteredPageOf(page, async (range) => await lists.repositories(range, prefixes), {
    isShown: (repo) => caller?.mayList(repo) ?? true,
    cursorOf: (repo) => repo,
  });
}
