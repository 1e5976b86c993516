/** Stores a node's `PrefixClaim`. Unlike the state of periodic jobs, it outlives a change of origin. */
import { bufferOf } from "../../../shared/encoding/bytes.ts";
import { NO_CLAIM, type PrefixClaim, type RestoreTarget } from "../../protocol/prefix-standing.ts";
import type { View } from "../rows/view.ts";
import { unlessDamaged } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";

export const CLAIM_ROW = keys.SAVED_STATES.row("prefix-claim");

export async function readClaim(view: Pick<View, "get">): Promise<PrefixClaim | undefined> {
  const row = await unlessDamaged(view.get(CLAIM_ROW));
  const claim: unknown = row === undefined ? undefined : JSON.parse(bufferOf(row).toString("utf8"));
  return isClaim(claim) ? claim : undefined;
}

export function encodeClaim(claim: PrefixClaim): Uint8Array {
  return Buffer.from(JSON.stringify(claim));
}

/** A restored node keeps the ID, but not the holders: the original may still be running. */
export function restoredClaim(saved: PrefixClaim | undefined, restoredInto: RestoreTarget | undefined): PrefixClaim {
  return {
    ...NO_CLAIM,
    ...(saved?.id !== undefined && { id: saved.id }),
    ...(restoredInto !== undefined && { restoredInto }),
  };
}

/** The row's checksum was verified, so the fields need no validation. */
function isClaim(value: unknown): value is PrefixClaim {
  return typeof value === "object" && value !== null;
}
