import type { NodeId, Origin, Region } from "../../../shared/cluster/identity.ts";
import { isCausalToken, parseCausalToken } from "../../../shared/crdt/causal-token.ts";
import { READ_FORWARDS_MAX } from "../../../shared/limits.ts";
import type { PeerDirectory } from "../../cluster/membership/peer-directory.ts";

/** A node to which a read can be forwarded. */
export type ForwardTarget = {
  readonly node: NodeId;
  readonly region: Region;
  readonly registry: string;
  readonly peer: string;
};

type Deps = { readonly directory: Pick<PeerDirectory, "reachable"> };

/**
 * Finds nodes to forward a read to when this node is too stale: first the token's writers, then the nearest.
 * `token` is the client's causal token, if it sent one.
 */
export function findNodesAhead({ directory }: Deps, token: string | undefined): readonly ForwardTarget[] {
  const dots = token === undefined || !isCausalToken(token) ? [] : parseCausalToken(token);
  const writers = new Set<Origin>(dots.map(({ origin }) => origin));
  const reachable = directory.reachable();
  const ahead = reachable.filter(({ nodeInfo }) => writers.has(nodeInfo.origin));
  return [...new Set([...ahead, ...reachable])]
    .slice(0, READ_FORWARDS_MAX)
    .map(({ nodeInfo: { node, region, advertise }, address }) => ({
      node,
      region,
      registry: advertise.registry,
      peer: address,
    }));
}
