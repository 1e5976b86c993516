import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import { askLastPulls, type LastPulls, type LastPullsDeps } from "../../cluster/pulls/last-pulls.ts";
import type { Lists, Page } from "../../storage/reader/lists.ts";
import type { MetadataReader, TagState } from "../../storage/reader/metadata-reader.ts";
import { type ListPage, pageOf } from "./list-page.ts";

export type NamedTagState = TagState & { readonly tag: Tag };
export type TaggedDigest = Pick<TagState, "digest"> & { readonly tag?: Tag };

type ListTagStatesDeps = LastPullsDeps & { readonly reader: MetadataReader; readonly lists: Lists };

/** Lists the tags of a repository in byte order, each with its digest and the author of its last write. */
export class ListTagStates {
  readonly #deps: ListTagStatesDeps;

  constructor(deps: ListTagStatesDeps) {
    this.#deps = deps;
  }

  /** Queries all members for the last pull times of these tags and their digests. */
  async lastPulls(repo: RepositoryName, tags: readonly TaggedDigest[], signal: AbortSignal): Promise<LastPulls> {
    const names = tags.flatMap(({ tag, digest }) => (tag === undefined ? [digest] : [tag, digest]));
    return await askLastPulls(this.#deps, repo, names, signal);
  }

  /** @throws {RegistryError} `NAME_UNKNOWN` */
  async run(repo: RepositoryName, page: Page): Promise<ListPage<NamedTagState>> {
    const { reader, lists } = this.#deps;
    if (!(await reader.repositoryExists(repo))) throw new RegistryError("NAME_UNKNOWN", { name: repo });
    const { entries: tags, hasMore } = await pageOf(page, async (range) => await lists.tags(repo, range));
    const entries: NamedTagState[] = [];
    for (const tag of tags) {
      const state = await reader.tag(repo, tag);
      // Undefined when the tag was deleted between the two reads.
      if (state !== undefined) entries.push({ tag, ...state });
    }
    return { entries, hasMore };
  }
}
