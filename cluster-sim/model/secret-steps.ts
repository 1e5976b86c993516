/** The steps of the scenario `secrets`. */
import type { NodeId } from "../../shared/cluster/identity.ts";

export const REQUESTS = ["set", "set", "set", "set", "remove", "rotate-key", "backup"] as const;
export const FAULTS = ["isolate", "cut", "heal", "crash"] as const;
/** The first node gets none of these, so the cluster survives. */
export const MEMBER_CHANGES = ["wipe", "restore", "leave", "leave", "evict", "admit"] as const;

export type SecretStep = {
  readonly atMs: number;
  readonly kind: (typeof REQUESTS | typeof FAULTS | typeof MEMBER_CHANGES)[number] | "check";
  readonly node: NodeId;
  /** The other end of a cut, or the node that takes the command about `node`. */
  readonly other: NodeId;
  readonly name: string;
  /** If set, `node` loses its power this long after the step has begun. */
  readonly crashAfterMs?: number;
};
