/** What both ends of a tunnel agree on. Its messages carry the bytes of one connection to a peer listener. */
import type { TcpNetConnectOpts } from "node:net";

/** Options of `net.connect` that say how a host name is resolved. */
export type LookupOptions = Pick<TcpNetConnectOpts, "lookup" | "autoSelectFamily">;

/** The path of a tunnel is this prefix and the name of the node, or only the prefix for any node. */
export const TUNNEL_PATH = "/peer/";

export const WEBSOCKET_OPTIONS = {
  // The bytes are encrypted, and would not shrink.
  perMessageDeflate: false,
  // A message is one read from a socket, which has up to 64 KiB.
  maxPayload: 256 * 1024,
} as const;
