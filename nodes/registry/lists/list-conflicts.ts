import type { Caller } from "../../../shared/auth/caller.ts";
import { hasConflict, latestFirst } from "../../../shared/crdt/register.ts";
import type { RepositoryName, TagName } from "../../../shared/oci/reference.ts";
import type { Page } from "../../storage/reader/lists.ts";
import type { Conflict, MetadataReader } from "../../storage/reader/metadata-reader.ts";
import { type OverriddenDelete, readOverriddenDeletes } from "../add-wins/overridden-deletes.ts";
import { filteredPageOf, type ListPage, pageOf } from "./list-page.ts";

/** Lists the tags with concurrent writes, and the versions that lost. The tag's next push resolves the conflict. */
export class ListConflicts {
  readonly #reader: MetadataReader;

  constructor({ reader }: { readonly reader: MetadataReader }) {
    this.#reader = reader;
  }

  async run(page: Page, caller?: Caller, only?: RepositoryName): Promise<ListPage<Conflict>> {
    return await filteredPageOf(page, async (range) => await this.#reader.conflicts(range, only), {
      isShown: ({ repo }) => caller?.mayList(repo) ?? true,
      cursorOf: ({ repo, tag }) => `${repo}:${tag}`,
    });
  }

  /** Returns `undefined` if the tag has no conflict. */
  async ofTag({ repo, tag }: TagName): Promise<Conflict | undefined> {
    const register = await this.#reader.register({ kind: "tag", repo, tag });
    const [winner, ...losers] = latestFirst(register);
    return winner !== undefined && hasConflict(register) ? { repo, tag, winner, losers } : undefined;
  }

  /** Lists the deletes that a concurrent tag or push has overridden. */
  async listOverridden(page: Page, caller?: Caller, only?: RepositoryName): Promise<ListPage<OverriddenDelete>> {
    return await pageOf(page, async ({ after, limit }) => {
      const visible: OverriddenDelete[] = [];
      for await (const entry of readOverriddenDeletes(this.#reader, {
        after,
        prefix: only === undefined ? "" : `${only}:`,
      })) {
        if (caller !== undefined && !caller.mayList(entry.repo)) continue;
        visible.push(entry);
        if (visible.length === limit) break;
      }
      return visible;
    });
  }
}
