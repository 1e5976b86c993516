/**
 * A member as it is reached through a relay. It stands in for a direct peer in the calls that a relay forwards, and has
 * that member's `nodeInfo`, so `Meridian-Source` names the holder's region and not the relay's.
 */
import type { NodeId, Region } from "../../../shared/cluster/identity.ts";
import { PeerError } from "../../../shared/cluster/peer-error.ts";
import type { ForwardedAnswer, ForwardedCall, PeerLink, ReachedPeer } from "../../ports/peers.ts";
import type { ReachablePeer } from "../membership/peer-directory.ts";

export type Detour = ReachablePeer & { readonly relay: ReachablePeer };

export function detourThrough(relay: ReachablePeer, reached: ReachedPeer): Detour {
  return {
    ...relay,
    relay,
    nodeInfo: reached.nodeInfo,
    link: forwardingLink(relay.link, reached.nodeInfo.node),
    roundTripMs: relay.roundTripMs + reached.roundTripMs,
    timeoutMsMin: relay.timeoutMsMin + reached.timeoutMsMin,
    isStalled: relay.isStalled || reached.isStalled,
  };
}

/** Returns the node's name for a direct link. No such name has a space, so none equals that of a detour. */
export function pathName({ nodeInfo, relay }: ReachablePeer): string {
  return relay === undefined ? nodeInfo.node : `${nodeInfo.node} via ${relay.nodeInfo.node}`;
}

/** Returns the region from which the peer's bytes arrive here. */
export function lastHopRegion(peer: ReachablePeer): Region {
  return (peer.relay ?? peer).nodeInfo.region;
}

function forwardingLink(relay: PeerLink, node: NodeId): PeerLink {
  const forward = async (call: ForwardedCall, signal: AbortSignal): Promise<ForwardedAnswer> =>
    await relay.forward(node, call, signal);
  const unreachable = (): never => {
    throw new PeerError("unreachable", "it cannot be reached");
  };
  return {
    ...relay,
    // Any other call must fail, or the relay would answer it in the member's name.
    ...Object.fromEntries(Object.keys(relay).map((name) => [name, unreachable])),
    have: async (question, signal) => (await forward({ kind: "have", ...question }, signal)).found ?? unreachable(),
    hold: async (request, signal) => (await forward({ kind: "hold", request }, signal)).isHeld ?? unreachable(),
    reserveTags: async (reservation, signal) =>
      (await forward({ kind: "reserveTags", reservation }, signal)).reserved ?? unreachable(),
    report: async (signal, detail) => (await forward({ kind: "report", detail }, signal)).report ?? unreachable(),
    describeImage: async (repo, reference, signal, lease) =>
      (await forward({ kind: "describeImage", repo, reference, lease }, signal)).image ?? unreachable(),
    readBlob: (digest, offset, signal, options) =>
      relay.readBlob(digest, offset, signal, { ...options, source: { kind: "relay", holder: node } }),
  };
}
