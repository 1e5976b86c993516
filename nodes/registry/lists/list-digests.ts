import type { DigestsJson } from "../../../shared/api/repositories.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { DatedTags } from "../../storage/reader/dated-tags.ts";
import type { Lists } from "../../storage/reader/lists.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";

type ListDigestsDeps = { readonly reader: MetadataReader; readonly lists: Lists; readonly datedTags: DatedTags };

/** What a follower compares. Hundreds of them ask for the same, so the tags come from memory, and no peer is asked. */
export class ListDigests {
  readonly #deps: ListDigestsDeps;

  constructor(deps: ListDigestsDeps) {
    this.#deps = deps;
  }

  /** @throws {RegistryError} `NAME_UNKNOWN` */
  async run(repo: RepositoryName): Promise<DigestsJson> {
    const { reader, lists, datedTags } = this.#deps;
    if (!(await reader.repositoryExists(repo))) throw new RegistryError("NAME_UNKNOWN", { name: repo });
    const tags = (await datedTags.of(repo)).map(({ tag, digest }) => ({ tag, digest }));
    return { name: repo, tags, referrers: await lists.allReferrers(repo) };
  }
}
