/**
 * The open sockets of the peer listener. Pools of connections for blobs could fill it, and a member whose control
 * connection is refused considers this node dead. What a new connection is for shows only in its first call, so pools
 * cannot be refused on accept. Instead, a listener that nears its limit closes the newest connection of the largest
 * pool.
 */
import type { Socket } from "node:net";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { type ConnectionLimits, clientOf } from "../../../shared/collections/client-connections.ts";

/** Share of each limit above which pools are shrunk. The rest is headroom for new connections. */
const HIGH_WATERMARK = 3 / 4;
/** Connections of each peer that are never closed: one for blobs and one for large manifests. */
const KEPT_PER_PEER = 2;

type Accepted = { readonly socket: Socket; readonly client: string; reader?: NodeId };

export class AcceptedSockets {
  readonly #limits: ConnectionLimits;
  /** The oldest first. */
  readonly #open = new Set<Accepted>();
  readonly #byAddress = new Map<string, Accepted>();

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

  /** `address` is the remote end of the call's connection, as grpc-js names it. */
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
    const ofClient = [...this.#open].filter((accepted) => accepted.client === client);
    this.#shrinkLargestPool(ofClient, this.#limits.connectionsPerClient);
    this.#shrinkLargestPool([...this.#open], this.#limits.connections);
  }

  #shrinkLargestPool(among: readonly Accepted[], limit: number): void {
    if (among.length <= HIGH_WATERMARK * limit) return;
    const pools = Map.groupBy(among, ({ reader }) => reader);
    pools.delete(undefined);
    const [largest = []] = [...pools.values()].toSorted((left, right) => right.length - left.length);
    const newest = largest.slice(KEPT_PER_PEER).at(-1);
    if (newest === undefined) return;
    this.#open.delete(newest);
    newest.socket.destroy();
  }
}
