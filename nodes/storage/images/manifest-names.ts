import { decodeRegister } from "../../../shared/crdt/change.ts";
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { winnerOf } from "../../../shared/crdt/register.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { fromIndex } from "../registers/undeleted-index.ts";
import type { Row, Store, View } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import type { ManifestName } from "./repository-graph.ts";
import { rowsAt } from "./undeleted-rows.ts";

export const PAGE_MANIFESTS = 256;

export type ManifestFilter = {
  readonly isWanted?: ((repo: RepositoryName) => boolean) | undefined;
  readonly pushedSinceMs?: number | undefined;
  /** Scans the registers, tombstones included, instead of the index. For callers that delete data based on the result. */
  readonly isFromRegisters?: boolean;
};

/** A page may be empty. Only the last has no `next`. */
export type ManifestPage = { readonly names: readonly ManifestName[]; readonly next: ManifestName | undefined };

type Table = {
  readonly all: keys.KeySpan;
  readonly spanOf: (repo: RepositoryName) => keys.KeySpan;
  readonly rowOf: (name: ManifestName) => keys.Key;
};

const REGISTERS: Table = {
  all: keys.manifestRegisters(),
  spanOf: keys.manifestRegistersIn,
  rowOf: (name) => keys.registerRow({ kind: "manifest", ...name }),
};
const INDEX: Table = {
  all: keys.allUndeletedManifests(),
  spanOf: keys.undeletedManifestsIn,
  rowOf: ({ repo, digest }) => keys.undeletedManifestRow(repo, digest),
};

/** Lists the manifests that are not deleted, in key order. Reads none of an unwanted repository. */
export async function manifestsAfter(
  store: Store,
  after: ManifestName | undefined,
  { isWanted, pushedSinceMs = 0, isFromRegisters = false }: ManifestFilter,
): Promise<ManifestPage> {
  const read = async (table: Table): Promise<readonly Row[]> => {
    const start = after === undefined ? "" : keys.justAfter(table.rowOf(after));
    const page: Row[] = [];
    for await (const { from, to } of spansFrom(store, table, after?.repo, isWanted)) {
      const span = { from: from < start ? start : from, to };
      page.push(...(await Array.fromAsync(store.rows(span, { limit: PAGE_MANIFESTS - page.length }))));
      if (page.length === PAGE_MANIFESTS) break;
    }
    return page;
  };
  const indexed = isFromRegisters ? undefined : await fromIndex(store, async () => await read(INDEX));
  const rows = indexed ?? (await read(REGISTERS));
  const names = rows.map(nameOf);
  const next = names[PAGE_MANIFESTS - 1];
  if (indexed !== undefined && pushedSinceMs === 0) return { names, next };

  const registers = indexed === undefined ? rows : await Array.fromAsync(rowsAt(store, names.map(REGISTERS.rowOf)));
  const isListed = ({ value }: Row): boolean => {
    const register = decodeRegister(value);
    const isRecent = register.versions.some(({ hlc }) => wallMsOf(hlc) >= pushedSinceMs);
    return isRecent && winnerOf(register)?.value.kind === "manifest";
  };
  return { names: registers.filter(isListed).map(nameOf), next };
}

function nameOf({ key }: Row): ManifestName {
  return { repo: keys.repositoryPart(key, 0), digest: keys.digestPart(key, 1) };
}

async function* spansFrom(
  view: View,
  table: Table,
  first: RepositoryName | undefined,
  isWanted: ManifestFilter["isWanted"],
): AsyncGenerator<keys.KeySpan, void> {
  if (isWanted === undefined) {
    yield table.all;
    return;
  }
  if (first !== undefined) yield table.spanOf(first);
  for await (const { key } of view.rows(keys.repositories(first))) {
    const repo = keys.repositoryPart(key, 0);
    if (isWanted(repo)) yield table.spanOf(repo);
  }
}
