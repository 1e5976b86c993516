type Socket = {
  readonly remoteAddress?: string | undefined;
  readonly on: (event: "close", listener: () => void) => unknown;
  readonly off: (event: "close", listener: () => void) => unknown;
};

/** How many connections a listener holds open, in all and from one client. */
export type ConnectionLimits = { readonly connections: number; readonly connectionsPerClient: number };

/**
 * Counts connections per client, so that one client cannot starve the others. A client is an IPv4 address or an IPv6
 * /64, because one host usually controls a whole /64.
 */
export class ClientConnections {
  readonly #limits: ConnectionLimits;
  readonly #byClient = new Map<string, number>();
  #open = 0;

  constructor(limits: ConnectionLimits) {
    this.#limits = limits;
  }

  get open(): number {
    return this.#open;
  }

  /** Returns the limit that leaves no room for `socket`, if any. */
  reachedLimit({ remoteAddress }: Socket, isProxy: boolean): keyof ConnectionLimits | undefined {
    const { connections, connectionsPerClient } = this.#limits;
    if (this.#open >= connections) return "connections";
    // A trusted proxy carries many clients, so it has no per-client limit.
    const hasRoom = isProxy || (this.#byClient.get(clientOf(remoteAddress)) ?? 0) < connectionsPerClient;
    return hasRoom ? undefined : "connectionsPerClient";
  }

  /** Counts `socket` until it closes, or until the returned function is called. Returns `undefined` at a limit. */
  admit(socket: Socket, isProxy = false): (() => void) | undefined {
    if (this.reachedLimit(socket, isProxy) !== undefined) return undefined;
    const client = clientOf(socket.remoteAddress);
    this.#byClient.set(client, (this.#byClient.get(client) ?? 0) + 1);
    this.#open += 1;
    const leave = (): void => {
      socket.off("close", leave);
      this.#onClosed(client);
    };
    socket.on("close", leave);
    return leave;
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
