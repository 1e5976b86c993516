import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { View } from "../metadata/view.ts";
import * as keys from "../schema/keys.ts";
import type { ManifestName } from "./repository-graph.ts";

/** Yields every manifest that any repository has or had. */
export async function* manifestNames(view: View, span = keys.manifestRegisters()): AsyncGenerator<ManifestName, void> {
  for await (const { key } of view.rows(span)) {
    yield { repo: keys.repositoryPart(key, 0), digest: keys.digestPart(key, 1) };
  }
}

/** Like `manifestNames`, for those repositories that are wanted and not empty. */
export async function* manifestNamesIn(
  view: View,
  isWanted: (repo: RepositoryName) => boolean,
): AsyncGenerator<ManifestName, void> {
  for await (const { key } of view.rows(keys.repositories(undefined))) {
    const repo = keys.repositoryPart(key, 0);
    if (isWanted(repo)) yield* manifestNames(view, keys.manifestRegistersIn(repo));
  }
}
