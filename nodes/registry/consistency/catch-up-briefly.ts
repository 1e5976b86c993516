import { type SyncBarrierDeps, syncBarrier } from "../../cluster/replication/sync-barrier.ts";

const CATCH_UP_MS_MAX = 5_000;

/** Waits for what other regions wrote a moment ago. Goes on without members that do not answer, as a push does. */
export async function catchUpBriefly(deps: SyncBarrierDeps, signal: AbortSignal): Promise<void> {
  await syncBarrier(deps, CATCH_UP_MS_MAX, signal);
}
