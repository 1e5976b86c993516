import { INSPECTING } from "../../../shared/auth/trust-domain.ts";
import type { PeerService } from "../../ports/peers.ts";
import type { NewNode } from "./new-node.ts";

/** Delays every call that would send changes, until a node that has run standalone has caught up with the cluster. */
export function guardStandalone(service: PeerService, newNode: NewNode): PeerService {
  return (caller) => {
    const calls = service(caller);
    // A caller that only reads this node to decide whether to trust it merges no changes, so it need not wait.
    if (newNode.standaloneSinceMs === undefined || caller.domain === INSPECTING) return calls;
    async function* afterCatchUp<Frame>(open: () => AsyncIterable<Frame>, signal: AbortSignal): AsyncGenerator<Frame> {
      await newNode.awaitSharing(caller.node, signal);
      yield* open();
    }

    return {
      ...calls,
      replicate: (acks, signal) => afterCatchUp(() => calls.replicate(acks, signal), signal),
      pull: (have, signal) => afterCatchUp(() => calls.pull(have, signal), signal),
      auditLane: (lane, known, signal) => afterCatchUp(() => calls.auditLane(lane, known, signal), signal),
      claimTags: (claim, signal) => afterCatchUp(() => calls.claimTags(claim, signal), signal),
      reserveTags: async (reservation, signal) => {
        await newNode.awaitSharing(caller.node, signal);
        return await calls.reserveTags(reservation, signal);
      },
      lookup: async (repo, reference, signal) => {
        await newNode.awaitSharing(caller.node, signal);
        return await calls.lookup(repo, reference, signal);
      },
    };
  };
}
