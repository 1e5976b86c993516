/** Durable membership flags and timestamps of this node. They survive an origin change. `solo` means standalone. */

import { unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import { decodeNumber, encodeNumber } from "../schema/rows.ts";
import type { Transaction } from "../writer/transaction.ts";
import type { Metadata } from "./metadata.ts";

type MarkName = "catching-up" | "solo" | "created" | "left" | "reserved" | "restored";

export async function readMark({ reader }: Pick<Metadata, "reader">, name: MarkName): Promise<number | undefined> {
  const row = await unlessDamaged(reader.view.get(keys.SAVED_STATES.row(name)));
  return row === undefined ? undefined : decodeNumber(row);
}

/** Stores a mark, or deletes it if `value` is `undefined`. */
export function putMark(transaction: Transaction, name: MarkName, value: number | undefined): void {
  if (value === undefined) transaction.deleteLocal(keys.SAVED_STATES.row(name));
  else transaction.putLocal(keys.SAVED_STATES.row(name), encodeNumber(value));
}
