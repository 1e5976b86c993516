import { type SyncBarrierDeps, syncBarrier } from "../../cluster/replication/sync-barrier.ts";

const TIMEOUT_MS = 5_000;

/** Waits briefly for the other members' recent writes to replicate here. Skips members that do not respond. */
export async function catchUpBriefly(deps: SyncBarrierDeps, signal: AbortSignal): Promise<void> {
  await syncBarrier(deps, TIMEOUT_MS, signal);
}
