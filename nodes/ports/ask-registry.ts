import type { NodeId, Region } from "../../shared/cluster/identity.ts";

export type RegistryProbeResult = {
  /** The responding node. Behind a load balancer it may be any node, including the caller. */
  readonly node: NodeId;
  readonly region: Region;
  /** Whether the responding node serves clients and can reach another member. */
  readonly reachesMember: boolean;
};

/**
 * Asks the node at `url`, anonymously and on a new connection, whether it can reach another cluster member. Never
 * rejects: resolves with `undefined` on failure or abort, or if the server does not support this probe.
 */
export type AskRegistry = (url: string, signal: AbortSignal) => Promise<RegistryProbeResult | undefined>;
