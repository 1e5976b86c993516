/**
 * Tells a register that was deleted and forgotten from one that a store has lost, or has not received yet. Followers and
 * `backup --keep` give up what may be the last copy on that answer.
 */
import { type Dot, decodeVersionVector, VersionVector } from "../../../shared/crdt/version-vector.ts";
import type { Metadata } from "../metadata/metadata.ts";
import { readFloor } from "../registers/floor-rows.ts";
import { readOrigins } from "../rows/origins.ts";
import type { View } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";

/** Takes writes that their register no longer includes. */
type Judgement = (writes: readonly Dot[]) => Promise<boolean>;

export type MissingWrites = {
  /** Whether a forgotten delete has replaced them. */
  readonly wereForgotten: Judgement;
  /** Whether this store has received them, and no forgotten delete explains why they are gone. */
  readonly wereLost: Judgement;
};

/**
 * Call it before reading the register. `earlier` is a former state of the store that still had the writes, so that
 * damage from before it cannot be the cause.
 */
export async function readMissingWrites(view: View, earlier?: View): Promise<MissingWrites> {
  const floor = (await readFloor(view))?.removable;
  const held = VersionVector.from(await readOrigins(view));
  const isCaughtUp = (floor === undefined || held.covers(floor)) && (await hasAppliedAll(view));
  const damaged = earlier === undefined ? await opsPossiblyLost(view) : await opsDamagedSince(view, earlier);
  const isExplainedBy = async (removable: VersionVector | undefined, writes: readonly Dot[]): Promise<boolean> => {
    for (const dot of writes) {
      if (removable?.includes(dot) !== true || damaged.includes(dot)) return false;
      // Forgetting a register also deletes its index rows.
      if ((await view.get(keys.LIVE_INDEX.row(dot))) !== undefined) return false;
    }
    return true;
  };
  return {
    wereForgotten: async (writes) => floor !== undefined && isCaughtUp && (await isExplainedBy(floor, writes)),
    wereLost: async (writes) => {
      if (!isCaughtUp || !writes.every((dot) => held.includes(dot))) return false;
      // The floor is read again, because it may have risen before the register was read.
      return !(await isExplainedBy((await readFloor(view))?.removable, writes));
    },
  };
}

async function hasAppliedAll(view: View): Promise<boolean> {
  for (const unapplied of [keys.UNAPPLIED_OPS, keys.UNAPPLIED_REGISTERS]) {
    for await (const _ of view.rows(unapplied.all, { limit: 1 })) return false;
  }
  return (await view.get(keys.BEHIND_FLOOR)) === undefined;
}

/** Returns the ops whose rows a damaged store may have lost, unless it has been found equal to a peer's since. */
export async function opsPossiblyLost(view: View): Promise<VersionVector> {
  return (await view.get(keys.DAMAGE_UNCOMPARED)) === undefined ? new VersionVector() : await opsAtLastDamage(view);
}

/** Call when a peer has the same registers as this store. */
export async function noteEqualToPeer(metadata: Metadata): Promise<void> {
  if (metadata.fenceReason() !== undefined) return;
  if ((await metadata.reader.view.get(keys.DAMAGE_UNCOMPARED)) === undefined) return;
  await metadata.transact(metadata.self.node, async (transaction) => transaction.deleteLocal(keys.DAMAGE_UNCOMPARED));
}

/** A comparison does not count here: the peer may have joined after the damage, while `earlier` has the last copy. */
async function opsDamagedSince(view: View, earlier: View): Promise<VersionVector> {
  const damaged = await opsAtLastDamage(view);
  return damaged.equals(await opsAtLastDamage(earlier)) ? new VersionVector() : damaged;
}

async function opsAtLastDamage(view: View): Promise<VersionVector> {
  const row = await view.get(keys.OPS_AT_DAMAGE);
  return row === undefined ? new VersionVector() : decodeVersionVector(row);
}
