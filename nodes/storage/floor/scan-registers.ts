import type { RegisterKey } from "../../../shared/crdt/register.ts";
import { FORGETTABLE_COLLECTIONS } from "../../../shared/floor/floor.ts";
import type { RegisterRow } from "../metadata/replication-source.ts";
import type { TableScan } from "../rows/table-scan.ts";
import type { Store } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { registerIn } from "../schema/rows.ts";

/** Yields the registers of the kinds that can be forgotten. Manifests come before the tags that leave rows for them. */
export async function* registersOfForgettableKinds(tableScan: TableScan): AsyncGenerator<RegisterRow, void> {
  const collections = FORGETTABLE_COLLECTIONS.map((name) => keys.documentsOf(name, {}));
  for (const span of [keys.MANIFESTS.all, keys.TAGS.all, ...collections]) {
    for await (const page of tableScan.pages(span)) {
      for (const row of page) {
        const key = keys.registerOfRow(row.key);
        yield { key, register: registerIn(key, row.value) };
      }
    }
  }
}

/** Adds the current register to each item. */
export async function readRegisters<Item extends { readonly key: RegisterKey }>(
  store: Store,
  items: readonly Item[],
): Promise<readonly (Item & RegisterRow)[]> {
  const rows = await store.getMany(items.map(({ key }) => keys.registerRow(key)));
  return items.map((item, index) => ({ ...item, register: registerIn(item.key, rows[index]) }));
}
