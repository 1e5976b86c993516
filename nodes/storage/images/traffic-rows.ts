/**
 * Stores this node's traffic counters. One local row has all the days of a repository, so a report costs one read per
 * repository whatever its period. A damaged row counts as empty: statistics must not fail anything else.
 */

import { TRAFFIC_DAYS_MAX } from "../../../shared/api/traffic.ts";
import { addDays, type DailyCounts, decodeDays, encodeDays } from "../../../shared/cluster/traffic-counts.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Kv } from "../../ports/kv.ts";
import type { Store } from "../rows/view.ts";
import { unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import type { Transaction } from "../writer/transaction.ts";

/** Days that a wrong clock dated in the future do not expire, so a row keeps only this many of the last written. */
const ROW_DAYS_MAX = TRAFFIC_DAYS_MAX + 30;

/** Returns the encoded rows, in the order of `repos`. */
export async function readTraffic(
  store: Store,
  repos: readonly RepositoryName[],
): Promise<readonly (Uint8Array | undefined)[]> {
  const wanted = repos.map(keys.TRAFFIC.row);
  const rows = await unlessDamaged(store.getMany(wanted));
  return rows ?? (await Array.fromAsync(wanted, async (key) => await unlessDamaged(store.get(key))));
}

/** Lists the repositories that have a row. It verifies no checksum, so that damaged rows are listed too. */
export async function listTraffic(
  kv: Kv,
  after: RepositoryName | undefined,
  limit: number,
): Promise<readonly RepositoryName[]> {
  const { from, to } = keys.after(keys.TRAFFIC.all, after);
  const groups = await Array.fromAsync(kv.entries({ from: keys.bytesOf(from), to: keys.bytesOf(to), limit }));
  return groups.flat().map(({ key }) => keys.repositoryPart(key, 1));
}

export async function addTraffic(transaction: Transaction, repo: RepositoryName, added: DailyCounts): Promise<void> {
  const key = keys.TRAFFIC.row(repo);
  const days = addDays(decodeDays(await unlessDamaged(transaction.view.get(key))), added);
  transaction.putLocal(key, encodeDays([...days].slice(-ROW_DAYS_MAX)));
}

/** Removes the days before `firstDay`, or the whole row if its repository is gone. */
export async function expireTraffic(transaction: Transaction, repo: RepositoryName, firstDay: number): Promise<void> {
  const key = keys.TRAFFIC.row(repo);
  const row = await unlessDamaged(transaction.view.get(key));
  const kept = encodeDays(decodeDays(row, firstDay));
  if (kept.length === 0 || !(await transaction.repositoryExists(repo))) transaction.deleteLocal(key);
  else if (kept.length !== row?.length) transaction.putLocal(key, kept);
}
