import { decodeRegister } from "../../../shared/crdt/change.ts";
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { winnerOf } from "../../../shared/crdt/register.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Row, View } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import type { ManifestName } from "./repository-graph.ts";

export const PAGE_MANIFESTS = 256;

export type ManifestFilter = {
  readonly isWanted?: ((repo: RepositoryName) => boolean) | undefined;
  readonly pushedSinceMs?: number | undefined;
};

/** A page may be empty. Only the last has no `next`. */
export type ManifestPage = { readonly names: readonly ManifestName[]; readonly next: ManifestName | undefined };

/** Lists the manifests that are not deleted, in the order of their keys. Reads none of an unwanted repository. */
export async function manifestsAfter(
  view: View,
  after: ManifestName | undefined,
  { isWanted, pushedSinceMs = 0 }: ManifestFilter,
): Promise<ManifestPage> {
  const start = after === undefined ? "" : keys.justAfter(keys.registerRow({ kind: "manifest", ...after }));
  const rows: Row[] = [];
  for await (const { from, to } of spansFrom(view, after?.repo, isWanted)) {
    const span = { from: from < start ? start : from, to };
    rows.push(...(await Array.fromAsync(view.rows(span, { limit: PAGE_MANIFESTS - rows.length }))));
    if (rows.length === PAGE_MANIFESTS) break;
  }
  const isListed = ({ value }: Row): boolean => {
    const register = decodeRegister(value);
    const isRecent = register.versions.some(({ hlc }) => wallMsOf(hlc) >= pushedSinceMs);
    return isRecent && winnerOf(register)?.value.kind === "manifest";
  };
  const nameOf = ({ key }: Row): ManifestName => ({
    repo: keys.repositoryPart(key, 0),
    digest: keys.digestPart(key, 1),
  });
  const last = rows[PAGE_MANIFESTS - 1];
  return { names: rows.filter(isListed).map(nameOf), next: last === undefined ? undefined : nameOf(last) };
}

async function* spansFrom(
  view: View,
  first: RepositoryName | undefined,
  isWanted: ManifestFilter["isWanted"],
): AsyncGenerator<keys.KeySpan, void> {
  if (isWanted === undefined) {
    yield keys.manifestRegisters();
    return;
  }
  if (first !== undefined) yield keys.manifestRegistersIn(first);
  for await (const { key } of view.rows(keys.repositories(first))) {
    const repo = keys.repositoryPart(key, 0);
    if (isWanted(repo)) yield keys.manifestRegistersIn(repo);
  }
}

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
