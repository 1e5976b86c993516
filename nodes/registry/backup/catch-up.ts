/** Brings a node up to date before a snapshot that is to contain every image of the cluster. */
import { readBarrier, type SyncBarrierDeps } from "../../cluster/replication/sync-barrier.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

const CATCH_UP_MS_MAX = 10_000;
const POLL_MS = 100;

export type CatchUpDeps = SyncBarrierDeps & {
  readonly metadata: Pick<Metadata, "wantedContents">;
  readonly clock: Clock;
};

/** Returns the nodes whose changes may still be missing here. The snapshot itself reveals missing manifests. */
export async function catchUp(deps: CatchUpDeps, signal: AbortSignal): Promise<readonly string[]> {
  const { metadata, directory, membership, clock, timers } = deps;
  const endMs = clock.monotonicMs() + CATCH_UP_MS_MAX;
  const waitWhile = async (isPending: () => Promise<boolean> | boolean): Promise<void> => {
    while (clock.monotonicMs() < endMs && (await isPending())) await timers.sleep(POLL_MS, signal);
  };

  await waitWhile(() => directory.peers().some(({ reachability }) => reachability === "connecting"));
  const behind = await readBarrier(deps, CATCH_UP_MS_MAX, signal);
  await waitWhile(async () => directory.reachable().length > 0 && (await metadata.wantedContents()).length > 0);

  // A wiped node knows no member until one of its seeds has answered.
  const peers = directory.peers();
  const knowsNoPeer = membership.members().length <= 1 && peers.every(({ nodeInfo }) => nodeInfo === undefined);
  return knowsNoPeer ? peers.map(({ address }) => address) : behind;
}
