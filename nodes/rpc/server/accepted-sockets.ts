/**
 * The open sockets of the peer listener. Pools of connections for blobs could fill it, and a member whose control
 * connection is refused considers this node dead. What a new connection is for shows only in its first call, so pools
 * cannot be refused on accept. Instead, a listener that nears its limit closes the newest connection of the largest
 * pool.
 */
import type { Socket } from "node:net";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { type ConnectionLimits, clientOf } from "../../../shared/collections/client-connections.ts";

/** Fraction of each connection limit above which pools are shrunk. The rest is headroom for new connections. */
const SHED_THRESHOLD = 3 / 4;
/** Connections of each peer that are never closed: one for blobs and one for large manifests. */
const KEPT_PER_PEER = 2;

type OpenSocket = { readonly socket: Socket; readonly client: string; reader?: NodeId };

export class AcceptedSockets {
  readonly #limits: ConnectionLimits;
  /** The open sockets, oldest first. */
  readonly #open = new Set<OpenSocket>();
  readonly #byAddress = new Map<string, OpenSocket>();

  constructor(limits: ConnectionLimits) {
    this.#limits = limits;
  }

  add(socket: Socket): void {
    const accepted = { socket, client: clientOf(socket.remoteAddress) };
    const address = `${socket.remoteAddress}:${socket.remotePort}`;
    this.#open.add(accepted);
    this.#byAddress.set(address, accepted);
    socket.once("close", () => {
      this.#open.delete(accepted);
      if (this.#byAddress.get(address) === accepted) this.#byAddress.delete(address);
    });
    this.#shedConnections(accepted.client);
  }

  /** Adds a connection to the pool of the node `reader`. `address` is its remote end, as grpc-js formats it. */
  noteBlobRead(address: string, reader: NodeId): void {
    const accepted = this.#byAddress.get(address);
    if (accepted === undefined || accepted.reader !== undefined) return;
    accepted.reader = reader;
    this.#shedConnections(accepted.client);
  }

  destroyAll(): void {
    for (const { socket } of this.#open) socket.destroy();
  }

  #shedConnections(client: string): void {
    const clientSockets = [...this.#open].filter((accepted) => accepted.client === client);
    this.#shrinkLargestPool(clientSockets, this.#limits.connectionsPerClient);
    this.#shrinkLargestPool([...this.#open], this.#limits.connections);
  }

  #shrinkLargestPool(sockets: readonly OpenSocket[], limit: number): void {
    if (sockets.length <= SHED_THRESHOLD * limit) return;
    const pools = Map.groupBy(sockets, ({ reader }) => reader);
    pools.delete(undefined);
    const [largest = []] = [...pools.values()].toSorted((left, right) => right.length - left.length);
    const newest = largest.slice(KEPT_PER_PEER).at(-1);
    if (newest === undefined) return;
    this.#open.delete(newest);
    newest.socket.destroy();
  }
}
