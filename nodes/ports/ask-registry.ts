import type { NodeId, Region } from "../../shared/cluster/identity.ts";

export type RegistryAnswer = {
  /** The node that answered. Behind a load balancer that may be any, even the one that asks. */
  readonly node: NodeId;
  readonly region: Region;
  /** Whether the responding node serves clients and can reach another member. */
  readonly reachesMember: boolean;
};

/**
 * Asks the node at the registry `url` whether it reaches a member, on a new connection and without credentials. Never
 * rejects: `undefined` means no answer until `signal` aborted, or that of an older node or of another server.
 */
export type AskRegistry = (url: string, signal: AbortSignal) => Promise<RegistryAnswer | undefined>;
