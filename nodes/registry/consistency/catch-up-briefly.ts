import { type SyncBarrierDeps, syncBarrier } from "../../cluster/replication/sync-barrier.ts";

const CATCH_UP_MS_MAX = 5_000;

/** Waits briefly for the other members' recent writes to replicate here. Skips members that do not respond. */
export async function catchUpBriefly(deps: SyncBarrierDeps, signal: AbortSignal): Promise<void> {
  await syncBarrier(deps, CATCH_UP_MS_MAX, signal);
}
