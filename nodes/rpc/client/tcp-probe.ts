import { connect } from "node:net";
import { PeerError } from "../../../shared/cluster/peer-error.ts";
import { parseHostPort } from "../../../shared/host-port.ts";
import type { PeerAddress } from "../../ports/peers.ts";

/** How long a connection must stay open. A proxy for a dead process accepts it too, but closes it within this time. */
const STAYS_OPEN_MS = 500;

/**
 * Reports whether a connection to `address` can be opened and stays open. The kernel of the other host accepts it,
 * without the help of the process that listens. Nothing is sent.
 * @throws {PeerError} `cancelled`
 */
export async function tcpProbe(address: PeerAddress, signal: AbortSignal): Promise<boolean> {
  const target = parseHostPort(address);
  if (target === undefined) return false;
  const { promise, resolve, reject } = Promise.withResolvers<boolean>();
  const onAbort = (): void => reject(new PeerError("cancelled", "the call was cancelled", { cause: signal.reason }));
  if (signal.aborted) onAbort();
  signal.addEventListener("abort", onAbort, { once: true });
  const socket = connect({ host: target.host, port: target.port });
  let timer: NodeJS.Timeout | undefined;
  socket.once("connect", () => {
    timer = setTimeout(() => resolve(true), STAYS_OPEN_MS);
  });
  socket.on("error", () => resolve(false));
  socket.once("close", () => resolve(false));
  // A socket that is not read never reports the peer's FIN.
  socket.resume();
  try {
    return await promise;
  } finally {
    clearTimeout(timer);
    signal.removeEventListener("abort", onAbort);
    socket.destroy();
  }
}
