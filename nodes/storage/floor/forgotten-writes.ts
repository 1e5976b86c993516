/**
 * Tells a register that was deleted and forgotten from one that a store has lost, or has not received yet. Followers and
 * `backup --keep` give up what may be the last copy on that answer.
 */
import { type Dot, decodeVersionVector, VersionVector } from "../../../shared/crdt/version-vector.ts";
import { readFloor } from "../registers/floor-rows.ts";
import { readOrigins } from "../rows/origins.ts";
import type { View } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";

/** Given writes that their register no longer includes, returns whether a forgotten delete has replaced them. */
export type WasForgotten = (writes: readonly Dot[]) => Promise<boolean>;

/**
 * Call it before reading the register. `earlier` is a former state of the store that still had the writes, so that
 * damage from before it cannot be the cause.
 */
export async function readForgottenWrites(view: View, earlier?: View): Promise<WasForgotten> {
  const floor = (await readFloor(view))?.removable;
  if (floor === undefined || !(await isCaughtUp(view, floor))) return async () => false;
  const damaged = await opsAtLastDamage(view);
  const isOldDamage = earlier !== undefined && damaged.equals(await opsAtLastDamage(earlier));
  return async (writes) => {
    for (const dot of writes) {
      if (!floor.includes(dot) || (damaged.includes(dot) && !isOldDamage)) return false;
      // Forgetting a register also deletes its index rows.
      if ((await view.get(keys.LIVE_INDEX.row(dot))) !== undefined) return false;
    }
    return true;
  };
}

async function isCaughtUp(view: View, floor: VersionVector): Promise<boolean> {
  if (!VersionVector.from(await readOrigins(view)).covers(floor)) return false;
  for (const unapplied of [keys.UNAPPLIED_OPS, keys.UNAPPLIED_REGISTERS]) {
    for await (const _ of view.rows(unapplied.all, { limit: 1 })) return false;
  }
  return (await view.get(keys.BEHIND_FLOOR)) === undefined;
}

/** Returns the ops whose rows a damaged store may have lost. */
export async function opsAtLastDamage(view: View): Promise<VersionVector> {
  const row = await view.get(keys.OPS_AT_DAMAGE);
  return row === undefined ? new VersionVector() : decodeVersionVector(row);
}
