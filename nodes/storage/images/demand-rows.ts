/** Stores the demand for each repository. Unlike pull records, these local rows outlive the images that were pulled. */
import { DEMAND_MS, type Demand, isDemand, NO_DEMAND } from "../../../shared/cluster/demand.ts";
import { tryParseJson } from "../../../shared/encoding/try-parse-json.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { View } from "../rows/view.ts";
import { unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import type { Transaction } from "../writer/transaction.ts";

/** A damaged row counts as none, which leaves the region lazy until its next pull. */
export async function readDemand(view: View, repo: RepositoryName): Promise<Demand> {
  return decode(await unlessDamaged(view.get(keys.DEMAND.row(repo))));
}

/** Deletes the row if the demand has expired. */
export function putDemand(transaction: Transaction, repo: RepositoryName, demand: Demand, nowMs: number): void {
  if (nowMs - demand.pulledMs > DEMAND_MS) transaction.deleteLocal(keys.DEMAND.row(repo));
  else transaction.putLocal(keys.DEMAND.row(repo), Buffer.from(JSON.stringify(demand)));
}

export async function* expiredDemand(view: View, nowMs: number): AsyncGenerator<RepositoryName> {
  for await (const { key, value } of view.rows(keys.DEMAND.all)) {
    if (nowMs - decode(value).pulledMs > DEMAND_MS) yield keys.repositoryPart(key, 1);
  }
}

function decode(row: Uint8Array | undefined): Demand {
  const value = row && tryParseJson(row);
  return isDemand(value) ? value : NO_DEMAND;
}
