import { type SyncBarrierDeps, syncBarrier } from "../../cluster/replication/sync-barrier.ts";

const TIMEOUT_MS = 3_000;

/**
 * Delays the response to an administrator's change until the other members have it, because a load balancer may send
 * the next command to any of them. Skips members that do not answer: the change is stored, and reaches them later.
 */
export async function awaitReplication(deps: SyncBarrierDeps, signal: AbortSignal): Promise<void> {
  await syncBarrier(deps, TIMEOUT_MS, signal);
}
