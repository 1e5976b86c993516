import type { CausalToken } from "../../../shared/crdt/causal-token.ts";
import type { NeighbourAcks } from "../../cluster/region/neighbour-acks.ts";

/** A write returns its causal token, alone or in a record. Without one it has written nothing that replicates. */
type Written = CausalToken | { readonly token: CausalToken | undefined } | undefined;

/** Wraps a write, so that it resolves only when the other nodes of the region serve its result too. */
export function visibleInRegion<Args extends unknown[], Result extends Written>(
  { neighbourAcks }: { readonly neighbourAcks: Pick<NeighbourAcks, "wait"> },
  write: (...args: Args) => Promise<Result>,
): (...args: Args) => Promise<Result> {
  return async (...args) => {
    const result = await write(...args);
    const token = typeof result === "object" ? result.token : result;
    if (token !== undefined) await neighbourAcks.wait();
    return result;
  };
}
