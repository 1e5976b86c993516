import { PeerError } from "../../../shared/cluster/peer-error.ts";
import type { NodeInfo, PeerAddress, Peers } from "../../ports/peers.ts";
import type { Timers } from "../../ports/timers.ts";
import { withTimeout } from "../runtime/deadline.ts";

/** Performs one handshake over a new connection. Returns the peer's identity, or `undefined` on failure. */
export async function handshakeOnce(
  { handshake, peers, timers }: { readonly handshake: NodeInfo; readonly peers: Peers; readonly timers: Timers },
  address: PeerAddress,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<NodeInfo | undefined> {
  const link = peers.dial(address);
  try {
    return await withTimeout(timers, timeoutMs, async (deadline) => await link.handshake(handshake, deadline), signal);
  } catch (cause) {
    if (!(cause instanceof PeerError)) throw cause;
    return undefined;
  } finally {
    link.close();
  }
}
