import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { Accounts } from "../../cluster/accounts.ts";
import { type SyncBarrierDeps, syncBarrier } from "../../cluster/replication/sync-barrier.ts";

const CONFIRM_TIMEOUT_MS = 3_000;

/** Replaces the signing key. `unconfirmed` are the members that may still accept tokens of the old one. */
export async function rotateKey(
  deps: SyncBarrierDeps & { readonly accounts: Pick<Accounts, "rotateKey"> },
  actor: string,
  signal: AbortSignal,
): Promise<{ readonly keyId: string; readonly unconfirmed: NodeId[] }> {
  const keyId = await deps.accounts.rotateKey(actor);
  return { keyId, unconfirmed: [...(await syncBarrier(deps, CONFIRM_TIMEOUT_MS, signal))] };
}
