/** Does for a simulated node what `nodes/rpc/server/call-handlers.ts` does under mutual TLS. */
import type { Node } from "../../nodes/node.ts";
import type { PeerService } from "../../nodes/ports/peers.ts";
import { mapAsync } from "../../shared/collections/map-async.ts";
import type { NodeConfig } from "../../shared/config/config.ts";
import { RegistryError } from "../../shared/oci/errors.ts";

/** An evicted caller gets only the member list, and its open streams of metadata end. */
export function refusingEvicted({ peerService, isEvicted }: Node, { peers }: NodeConfig): PeerService {
  if (peers?.tls === undefined) return peerService;
  return (caller) => {
    const calls = peerService(caller);
    const refuse = (): never => {
      throw new RegistryError("UNAVAILABLE", undefined, { message: `${caller.node} was evicted from the cluster` });
    };
    if (isEvicted(caller.node)) {
      const { handshake, probe, gossip, compareMembers } = calls;
      const refused = Object.fromEntries(Object.keys(calls).map((name) => [name, refuse]));
      return { ...calls, ...refused, handshake, probe, gossip, compareMembers };
    }
    const whileAllowed = <Frame>(frame: Frame): Frame => (isEvicted(caller.node) ? refuse() : frame);
    return {
      ...calls,
      replicate: (acks, signal) => mapAsync(calls.replicate(acks, signal), whileAllowed),
      pull: (have, signal) => mapAsync(calls.pull(have, signal), whileAllowed),
      auditLane: (lane, known, signal) => mapAsync(calls.auditLane(lane, known, signal), whileAllowed),
    };
  };
}
