import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { View } from "../metadata/view.ts";
import * as keys from "../schema/keys.ts";
import type { ManifestName } from "./repository-graph.ts";

/** Yields every manifest of the repositories that are wanted, deleted ones included. */
export async function* manifestNames(
  view: View,
  isWanted: (repo: RepositoryName) => boolean,
): AsyncGenerator<ManifestName, void> {
  for await (const row of view.rows(keys.repositories(undefined))) {
    const repo = keys.repositoryPart(row.key, 0);
    if (!isWanted(repo)) continue;
    for await (const { key } of view.rows(keys.manifestRegistersIn(repo)))
      yield { repo, digest: keys.digestPart(key, 1) };
  }
}
