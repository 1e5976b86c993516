import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import type { Lists, Page } from "../../storage/reader/lists.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import { type ListPage, pageOf } from "./list-page.ts";

/** The tags of a repository in byte order. */
export class ListTags {
  readonly #reader: MetadataReader;
  readonly #lists: Lists;

  constructor({ reader, lists }: { readonly reader: MetadataReader; readonly lists: Lists }) {
    this.#reader = reader;
    this.#lists = lists;
  }

  /** @throws {RegistryError} `NAME_UNKNOWN` */
  async run(repo: RepositoryName, page: Page): Promise<ListPage<Tag>> {
    if (!(await this.#reader.repositoryExists(repo))) throw new RegistryError("NAME_UNKNOWN", { name: repo });
    return await pageOf(page, async (more) => await this.#lists.tags(repo, more));
  }
}
