/** Waits until this node and every other member have exchanged the changes that they have now. */

import type { NodeId } from "../../../shared/cluster/identity.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { PeerLink } from "../../ports/peers.ts";
import type { Timers } from "../../ports/timers.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Membership } from "../membership/membership.ts";
import { otherMembers } from "../membership/other-members.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import { within } from "../runtime/deadline.ts";

const POLL_MS = 100;

export type SyncBarrierDeps = {
  readonly metadata: Pick<Metadata, "versionVector">;
  readonly directory: Pick<PeerDirectory, "peers" | "reachable">;
  readonly membership: Pick<Membership, "members">;
  readonly timers: Timers;
};

/**
 * A member passes once it holds all that was here at the call, and this node holds all that the member had by then.
 * So every write that is concurrent with an earlier write of this node is known here afterwards.
 * @returns the members that have not passed within `timeoutMs`. Unreachable ones are not waited for.
 */
export async function syncBarrier(
  deps: SyncBarrierDeps,
  timeoutMs: number,
  signal: AbortSignal,
  vectorOf = async (link: PeerLink, limit: AbortSignal) => (await link.report(limit)).held,
): Promise<readonly NodeId[]> {
  const { metadata, directory, membership, timers } = deps;
  const own = metadata.versionVector();
  const pending = new Set(otherMembers(directory, membership).map(({ node }) => node));
  const exchange = async ({ link, nodeInfo }: ReachablePeer, limit: AbortSignal): Promise<void> => {
    let held = await vectorOf(link, limit);
    while (!held.covers(own)) {
      await timers.sleep(POLL_MS, limit);
      held = await vectorOf(link, limit);
    }
    while (!metadata.versionVector().covers(held)) await timers.sleep(POLL_MS, limit);
    pending.delete(nodeInfo.node);
  };

  const peers = directory.reachable().filter(({ nodeInfo }) => pending.has(nodeInfo.node));
  await Promise.all(
    peers.map(async (peer) => {
      try {
        await within(timers, timeoutMs, async (limit) => await exchange(peer, limit), signal);
      } catch (cause) {
        if (cause instanceof InvariantError) throw cause;
      }
    }),
  );
  return [...pending].toSorted();
}
