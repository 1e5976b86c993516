import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import type { CheckedMove } from "../../storage/registers/history.ts";

/** The last moves of a tag, newest first: who, where, when, from what to what. */
export class ListHistory {
  readonly #reader: MetadataReader;

  constructor({ reader }: { readonly reader: MetadataReader }) {
    this.#reader = reader;
  }

  /** @throws {RegistryError} `MANIFEST_UNKNOWN` when nobody has ever moved the tag. */
  async run(repo: RepositoryName, tag: Tag): Promise<readonly CheckedMove[]> {
    const moves = await this.#reader.checkedHistory(repo, tag);
    if (moves.length === 0) throw new RegistryError("MANIFEST_UNKNOWN", { tag });
    return moves;
  }
}
