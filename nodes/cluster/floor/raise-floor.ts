/**
 * Raises the floor (`shared/floor/floor.ts`) by the policy's `forgetDeletesAfter`. After a collection barrier, each node
 * records what all members hold, with its own running time, so that no clock decides. A record that is old enough
 * becomes the floor, and after the next barrier its tombstones are removable.
 */

import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { VersionVector } from "../../../shared/crdt/version-vector.ts";
import {
  FLOOR_ACTOR,
  FLOOR_NAME,
  FLOORS,
  type Floor,
  isTombstone,
  joinFloors,
  storedFloorOf,
} from "../../../shared/floor/floor.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { isHub } from "../../../shared/policy/sections/upstreams.ts";
import type { Ports } from "../../ports/ports.ts";
import type { AgeClock } from "../../storage/expiry/age-clock.ts";
import { expireUpstreamDeletes } from "../../storage/floor/expire-upstream-deletes.ts";
import { putFloorRecords, readFloorRecords } from "../../storage/floor/floor-records.ts";
import type { FloorView } from "../../storage/floor/floor-view.ts";
import { findCoveredTombstones } from "../../storage/floor/needed-tombstones.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { readState } from "../../storage/metadata/saved-state.ts";
import { readFloor } from "../../storage/registers/floor-rows.ts";
import type { TableScan } from "../../storage/rows/table-scan.ts";

/** With the recommended 35 days, the floor rises once a day. Each rise makes every node read its registers. */
const STEPS_PER_PERIOD = 35;
/** At most 500 writes a second: they count against `limits.changesPerSecond`, which clients need too. */
const RENEWAL_PAUSE_MS = 2;

export type RaiseFloorDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly metadata: Metadata;
  readonly floor: FloorView;
  readonly ageClock: AgeClock;
  readonly policy: PolicyView;
  readonly workers: { readonly signal: AbortSignal };
};

/** What a node held before a barrier that every member has passed. */
export type Confirmed = { readonly held: VersionVector; readonly floor: Floor | undefined };

/** A refused write only postpones the floor to the next cycle. */
export async function raiseFloor(deps: RaiseFloorDeps, confirmed: Confirmed, tableScan: TableScan): Promise<void> {
  try {
    await makeRemovable(deps, confirmed);
    const periodMs = await periodOf(deps);
    if (periodMs === undefined || deps.policy.whyUnsettled() !== undefined) return;
    await raiseKnown(deps, confirmed.held.truncated(0), periodMs, tableScan);
  } catch (cause) {
    if (!(cause instanceof RegistryError)) throw cause;
    deps.telemetry.log("warn", "old deletes cannot be forgotten now", { error: cause });
  }
}

/** An edge takes the period of its hub, unless it has its own. */
async function periodOf({ policy, metadata }: RaiseFloorDeps): Promise<number | undefined> {
  const { forgetDeletesAfterMs, upstreams } = policy.current();
  if (forgetDeletesAfterMs !== undefined || !upstreams.some(isHub)) return forgetDeletesAfterMs;
  return (await readState(metadata, "hub"))?.forgetDeletesAfterMs;
}

/** The second step, which also follows if the key has been removed since. */
async function makeRemovable(deps: RaiseFloorDeps, { floor }: Confirmed): Promise<void> {
  if (floor === undefined || deps.floor.current()?.removable.covers(floor.known) === true) return;
  await writeFloor(deps, { ...floor, removable: floor.known });
}

async function raiseKnown(deps: RaiseFloorDeps, held: VersionVector, periodMs: number, scan: TableScan): Promise<void> {
  const { metadata, floor, ageClock, clock } = deps;
  const [nowMs, stepMs] = [ageClock.runningMs(), periodMs / STEPS_PER_PERIOD];
  // Records from the future remain if the stored running time was damaged.
  let records = (await readFloorRecords(metadata.reader.view)).filter(({ runningMs }) => runningMs <= nowMs);
  const due = records.findLast(({ runningMs }) => nowMs - runningMs >= periodMs);
  // All nodes keep records, so that any can take over, but one rise for each step is enough.
  const isTurn = Math.abs(clock.wallMs() - (floor.current()?.raisedMs ?? 0)) >= stepMs;
  if (due !== undefined) {
    if (isTurn) await raiseTo(deps, due.held, held, scan);
    records = records.slice(records.indexOf(due) + (isTurn ? 1 : 0));
  }
  const last = records.at(-1);
  if (last === undefined || nowMs - last.runningMs >= stepMs) records.push({ runningMs: nowMs, held });
  await metadata.transact(metadata.self.node, async (transaction) => {
    putFloorRecords(transaction, records);
    ageClock.saveRunningTime(transaction);
  });
}

/** Writes no floor that would forget nothing: the first one cannot be undone. */
async function raiseTo(
  deps: RaiseFloorDeps,
  known: VersionVector,
  settled: VersionVector,
  scan: TableScan,
): Promise<void> {
  const { metadata, floor, clock, timers, workers, telemetry } = deps;
  if (floor.current()?.known.covers(known) === true || !settled.covers(known)) return;
  await expireUpstreamDeletes(metadata, known, scan, async () => await timers.sleep(RENEWAL_PAUSE_MS, workers.signal));
  const covered = await findCoveredTombstones(scan, metadata.reader, known);
  if (covered.lastDeleteMs === undefined) return;
  // Retention counts every untagged image from this time, which a future-dated delete must not postpone.
  const lastDeleteMs = Math.min(covered.lastDeleteMs, Math.max(clock.wallMs(), wallMsOf(metadata.lastHlc)));
  for (const name of covered.needed) await renewTombstone(deps, name);
  await writeFloor(deps, { removable: new VersionVector(), known, settled, lastDeleteMs, raisedMs: clock.wallMs() });
  telemetry.log("info", "raised the floor below which deletes are forgotten", {
    lastDelete: new Date(lastDeleteMs).toISOString(),
  });
}

async function renewTombstone({ metadata, timers, workers }: RaiseFloorDeps, name: ManifestName): Promise<void> {
  const key = { kind: "manifest", ...name } as const;
  await metadata.transact(FLOOR_ACTOR, async (transaction) => {
    if (isTombstone(await transaction.register(key))) await transaction.set(key, { kind: "removed" }, undefined, true);
  });
  await timers.sleep(RENEWAL_PAUSE_MS, workers.signal);
}

/** A write replaces all versions that are here, so it must include them. */
async function writeFloor({ metadata }: RaiseFloorDeps, raised: Floor): Promise<void> {
  await metadata.transact(FLOOR_ACTOR, async (transaction) => {
    const floor = joinFloors(raised, await readFloor(transaction.view));
    await transaction.putDocument(FLOORS, FLOOR_NAME, storedFloorOf(floor));
  });
}
