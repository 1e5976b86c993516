type Socket = {
  readonly remoteAddress?: string | undefined;
  readonly once: (event: "close", listener: () => void) => unknown;
};

/** How many connections a listener holds open, in all and from one client. */
export type ConnectionLimits = { readonly connections: number; readonly connectionsPerClient: number };

/** `refuse` keeps the connection open briefly to send an error. `drop` closes it immediately. */
export type ConnectionDecision = "serve" | "refuse" | "drop";

/** Limit on open refused connections, as a fraction of the connection limit. Each uses a file descriptor. */
const REFUSED_SHARE_MAX = 1 / 4;

/**
 * Counts connections per client, so that one client cannot starve the others. A client is an IPv4 address or an IPv6
 * /64, because one host usually controls a whole /64.
 */
export class ClientConnections {
  readonly #limits: ConnectionLimits;
  readonly #byClient = new Map<string, number>();
  #open = 0;
  #refused = 0;

  constructor(limits: ConnectionLimits) {
    this.#limits = limits;
  }

  /** Connections that are served. */
  get open(): number {
    return this.#open;
  }

  hasRoomFor({ remoteAddress }: Socket, isProxy: boolean): boolean {
    const { connections, connectionsPerClient } = this.#limits;
    if (this.#open >= connections) return false;
    // A trusted proxy carries many clients, so it has no per-client limit.
    return isProxy || (this.#byClient.get(clientOf(remoteAddress)) ?? 0) < connectionsPerClient;
  }

  /** Refused connections are counted separately, so that they cannot use up other clients' slots. */
  admit(socket: Socket, isProxy = false): ConnectionDecision {
    if (!this.hasRoomFor(socket, isProxy)) return this.#refuse(socket);
    const client = clientOf(socket.remoteAddress);
    this.#byClient.set(client, (this.#byClient.get(client) ?? 0) + 1);
    this.#open += 1;
    socket.once("close", () => this.#onClosed(client));
    return "serve";
  }

  #refuse(socket: Socket): ConnectionDecision {
    if (this.#refused >= this.#limits.connections * REFUSED_SHARE_MAX) return "drop";
    this.#refused += 1;
    socket.once("close", () => (this.#refused -= 1));
    return "refuse";
  }

  #onClosed(client: string): void {
    this.#open -= 1;
    const rest = (this.#byClient.get(client) ?? 1) - 1;
    if (rest > 0) this.#byClient.set(client, rest);
    else this.#byClient.delete(client);
  }
}

/** Returns the key of a client for all limits; empty for a broken connection, which has no address. */
export function clientOf(remoteAddress: string | undefined): string {
  if (remoteAddress === undefined) return "";
  const mapped = /^::ffff:([0-9.]+)$/i.exec(remoteAddress)?.[1];
  if (mapped !== undefined) return mapped;
  if (!remoteAddress.includes(":")) return remoteAddress;
  const [rest = "", right] = remoteAddress.split("%", 1)[0]?.split("::") ?? [];
  const leading = rest === "" ? [] : rest.split(":");
  const trailing = right === undefined || right === "" ? [] : right.split(":");
  const zeros = Array.from({ length: Math.max(0, 8 - leading.length - trailing.length) }, () => "0");
  return `${[...leading, ...zeros, ...trailing].slice(0, 4).join(":")}::/64`;
}
