/**
 * Lists the manifests that are not deleted, for callers that must not miss one. The index of non-deleted rows saves
 * reading the tombstones, but it is derived, so a repository's entries count only if as many are live as its counter
 * says. Otherwise its registers are scanned.
 *
 * The index is read before the counters, and those before the registers. In that order a concurrent push or delete can
 * only make the entries too few, and so cannot hide that one is lost.
 */
import { winnerOf } from "../../../shared/crdt/register.ts";
import { absentPartsOf } from "../../../shared/crdt/sparse.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { groupsAt } from "../reader/non-deleted-keys.ts";
import { fromIndex } from "../registers/non-deleted-index.ts";
import type { TableScan } from "../rows/table-scan.ts";
import type { Row } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeRepository, registerIn } from "../schema/rows.ts";

const INDEX_PAGE_ROWS = 256;

type Visit = (repo: RepositoryName, digest: Digest, absent: readonly Digest[]) => void;

/** May visit a manifest twice. */
export async function eachLiveManifest(tableScan: TableScan, visit: Visit): Promise<void> {
  const miscounted = await fromIndex(tableScan.store, async () => await visitIndexed(tableScan, visit));
  for (const span of miscounted?.map((repo) => keys.MANIFESTS.under(repo)) ?? [keys.MANIFESTS.all]) {
    await tableScan.each(span, (row) => visitIfLive(row, visit));
  }
}

/** @returns the repositories whose entries do not match their counters; `undefined` if the index is empty. */
async function visitIndexed(tableScan: TableScan, visit: Visit): Promise<readonly RepositoryName[] | undefined> {
  let unvisited: Map<RepositoryName, number> | undefined;
  const count: Visit = (repo, digest, absent) => {
    unvisited?.set(repo, (unvisited.get(repo) ?? 0) - 1);
    visit(repo, digest, absent);
  };
  for await (const page of tableScan.pages(keys.NON_DELETED_MANIFESTS.all, INDEX_PAGE_ROWS)) {
    unvisited ??= await readCounters(tableScan);
    const links = page.map(({ key }) => keys.MANIFESTS.row(keys.repositoryPart(key, 0), keys.digestPart(key, 1)));
    for await (const rows of groupsAt(tableScan.store, links)) for (const row of rows) visitIfLive(row, count);
  }
  return unvisited && [...unvisited].flatMap(([repo, left]) => (left === 0 ? [] : [repo]));
}

async function readCounters(tableScan: TableScan): Promise<Map<RepositoryName, number>> {
  const counters = new Map<RepositoryName, number>();
  await tableScan.each(keys.REPOSITORIES.all, ({ key, value }) => {
    counters.set(keys.repositoryPart(key, 0), decodeRepository(value).manifests);
  });
  return counters;
}

function visitIfLive({ key, value }: Row, visit: Visit): void {
  const name = { kind: "manifest", repo: keys.repositoryPart(key, 0), digest: keys.digestPart(key, 1) } as const;
  const link = registerIn(name, value);
  if (winnerOf(link)?.value.kind === "manifest") visit(name.repo, name.digest, absentPartsOf(link));
}
