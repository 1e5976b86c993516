import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { Call, HandlerDeps } from "../request/call.ts";

/** Runs `forward`, and aborts it if `node` stays unreachable for `forMs`: a hung node never closes its connections. */
export async function abortOnNodeLoss<Result>(
  call: Call,
  { node, forMs }: { readonly node: NodeId; readonly forMs: number },
  { operations }: HandlerDeps,
  forward: (call: Call) => Promise<Result>,
): Promise<Result> {
  const [nodeLost, watch] = [new AbortController(), new AbortController()];
  operations.locateUpload.awaitUnreachable(node, forMs, watch.signal).then(
    () => nodeLost.abort(),
    () => undefined,
  );
  try {
    return await forward({ ...call, signal: AbortSignal.any([call.signal, nodeLost.signal]) });
  } finally {
    watch.abort();
  }
}
