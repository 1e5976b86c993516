/**
 * The peers port between the nodes of one world. Calls take time, lines can be cut in one direction or both, and nodes
 * can die. Errors are the same four kinds of `PeerError` as with gRPC.
 *
 * A call over a cut line hangs, as it would over a real one: neither end is told. When the line heals soon, everything
 * arrives late; when it stays cut, the keep-alives of both ends give up and the call breaks.
 */
import type { NodeInfo, PeerAddress, PeerLink, PeerService, Peers } from "../../nodes/ports/peers.ts";
import type { Timer } from "../../nodes/ports/timers.ts";
import type { NodeId } from "../../shared/cluster/identity.ts";
import type { World } from "../world.ts";
import { Bottleneck, type ThinLink } from "./bottleneck.ts";
import type { Message } from "./event-log.ts";
import {
  type Ask,
  cancelled,
  type Listener,
  type Question,
  SimCall,
  SimQuestion,
  unreachableError,
  type Ways,
} from "./sim-call.ts";
import { type Carry, type LineQuality, SimLine } from "./sim-line.ts";
import { linkOver, PLANES, type Plane, type Route } from "./sim-link.ts";
import { SimRegistries } from "./sim-registries.ts";

/** How long a call survives on a cut line, and how long a caller waits for a host that does not answer. */
const BREAK_AFTER_MS = 15_000;

type Link = {
  /** The caller when it dialled, and as it is now: its origin may have changed. */
  readonly self: NodeInfo;
  readonly nodeInfo: () => NodeInfo;
  readonly address: PeerAddress;
  isOpen: boolean;
};

type Dialled = Route & { readonly link: Link; readonly signal: AbortSignal };

/** A call that is under way. */
type Connection = {
  readonly link: Link;
  readonly listener: Listener;
  readonly plane: Plane;
  readonly call: Pick<SimQuestion<unknown>, "break" | "lose" | "sever">;
  /** Breaks the call, unless the line heals before. */
  breakTimer: Timer | undefined;
  /** Whether only one end knows that the connection is lost. The other learns it with `breakTimer`, even on a healed line. */
  isHalfOpen: boolean;
};

export type NetworkOptions = {
  readonly witness?: ((message: Message) => void) | undefined;
};

export class SimNetwork {
  readonly registries: SimRegistries;
  readonly #world: World;
  readonly #listeners = new Map<PeerAddress, Listener>();
  /** By source, then by target. */
  readonly #lines = new Map<NodeId, Map<NodeId, Partial<Record<Plane, SimLine>>>>();
  /** By source, then by target. */
  readonly #bottlenecks = new Map<NodeId, Map<NodeId, Bottleneck>>();
  readonly #running = new Set<Connection>();
  readonly #links = new Set<Link>();
  /** Number of calls that their callers wait for, by the nonce of the process. */
  readonly #calls = new Map<string, number>();
  /** Greetings of killed processes, which can't make calls any more. */
  readonly #gone = new WeakSet<Link["nodeInfo"]>();
  /** Addresses of hosts without power, where nobody even refuses a call, and the callers that wait there. */
  readonly #silent = new Map<PeerAddress, Set<() => void>>();
  readonly #blobConnections = new Map<PeerAddress, Set<number>>();

  /** Called with each message as it arrives, when a picture of the run is wanted. */
  readonly #witness: ((message: Message) => void) | undefined;

  constructor(world: World, { witness }: NetworkOptions = {}) {
    this.registries = new SimRegistries(world);
    this.#world = world;
    this.#witness = witness;
  }

  /** Serves calls at the address that `self` advertises. Returns the function that ends this and breaks its calls. */
  listen(self: NodeInfo, service: PeerService): () => void {
    const listener = { self, service };
    const isOf = ({ node }: NodeInfo): boolean => node === self.node;
    this.#listeners.set(self.advertise.peer, listener);
    for (const giveUp of this.#silent.get(self.advertise.peer) ?? []) giveUp();
    this.#silent.delete(self.advertise.peer);
    // A host that is back does not know its old connections, and resets those that a peer still uses.
    this.#breakAll(({ link, listener: other, isHalfOpen }) => isHalfOpen && (isOf(link.self) || isOf(other.self)));
    return () => {
      if (this.#listeners.get(self.advertise.peer) === listener) this.#listeners.delete(self.advertise.peer);
      this.#breakAll((connection) => connection.listener === listener);
    };
  }

  /** The network as the node with the greeting `self` sees it. */
  readonly peers = (self: () => NodeInfo): Peers => ({
    dial: (address) => this.#dial({ self: self(), nodeInfo: self, address, isOpen: true }),
  });

  /** Counts the links that a process has open, and the calls that it waits for. */
  openBy({ nonce }: NodeInfo): { readonly links: number; readonly calls: number } {
    const links = [...this.#links].filter(({ self }) => self.nonce === nonce);
    return { links: links.length, calls: this.#calls.get(nonce) ?? 0 };
  }

  /** Returns a live set of the numbers of the blob connections over which `address` is read from now on. */
  watchBlobConnections(address: PeerAddress): ReadonlySet<number> {
    return this.#blobConnections.getOrInsert(address, new Set());
  }

  /** Ends the process of a node: its calls, and those to it, break. */
  kill(node: NodeId): void {
    for (const link of this.#depart(node)) this.#close(link);
    this.#breakAll(({ link, listener }) => link.self.node === node || listener.self.node === node);
  }

  /** Cuts the power of a host: its peers are not told, and keep their connections to it for a while. */
  silence(node: NodeId): void {
    for (const [address, { self }] of this.#listeners) if (self.node === node) this.#silent.set(address, new Set());
    for (const link of this.#depart(node)) link.isOpen = false;
    for (const connection of this.#running) {
      const { link, listener, call } = connection;
      const error = unreachableError(link.address);
      if (link.self.node !== node && listener.self.node !== node) continue;
      this.#halve(connection);
      if (link.self.node === node) call.lose(error);
      if (listener.self.node === node) call.sever(error);
    }
  }

  /** Breaks whatever runs between two nodes; what is on its way is lost. New calls may follow at once. */
  reset(left: NodeId, right: NodeId, isOneSided: boolean): void {
    for (const connection of this.#running) {
      const { link, listener, call, isHalfOpen } = connection;
      const ends = [link.self.node, listener.self.node];
      if (isHalfOpen || !ends.includes(left) || !ends.includes(right)) continue;
      const error = unreachableError(link.address);
      if (!isOneSided) call.break(error);
      else {
        this.#halve(connection);
        call.lose(error);
      }
    }
  }

  /** Sets the quality of the lines between two nodes, in both directions. */
  set(left: NodeId, right: NodeId, quality: Partial<LineQuality>): void {
    for (const line of this.#linesOf(left, right)) line.set(quality);
    for (const line of this.#linesOf(right, left)) line.set(quality);
  }

  /** Makes the link between two nodes thin in both directions, for the calls that begin from now on. */
  throttle(left: NodeId, right: NodeId, link: ThinLink): void {
    this.#bottlenecks.getOrInsert(left, new Map()).set(right, new Bottleneck(this.#world, link));
    this.#bottlenecks.getOrInsert(right, new Map()).set(left, new Bottleneck(this.#world, link));
  }

  /** Lays weather on the lines from `source` to `target`. Returns the function that lifts it. */
  lay(source: NodeId, target: NodeId, quality: Partial<LineQuality>, planes: readonly Plane[] = PLANES): () => void {
    const lifts = planes.map((plane) => this.#line(source, target, plane).lay(quality));
    return () => {
      for (const lift of lifts) lift();
    };
  }

  /** Holds back everything from `source` to `target` for `forMs`, while no call breaks; then it arrives at once. */
  stall(source: NodeId, target: NodeId, forMs: number): void {
    for (const line of this.#linesOf(source, target)) line.stall(forMs);
  }

  cut(left: NodeId, right: NodeId): void {
    this.cutOneWay(left, right);
    this.cutOneWay(right, left);
  }

  /** Nothing of `planes` arrives at `target` from `source`; the other direction still carries. */
  cutOneWay(source: NodeId, target: NodeId, planes: readonly Plane[] = PLANES): void {
    for (const plane of planes) this.#line(source, target, plane).cut();
    for (const connection of this.#running) this.#watch(connection);
  }

  heal(left: NodeId, right: NodeId): void {
    this.healOneWay(left, right);
    this.healOneWay(right, left);
  }

  healOneWay(source: NodeId, target: NodeId, planes: readonly Plane[] = PLANES): void {
    for (const plane of planes) this.#line(source, target, plane).heal();
    for (const connection of this.#running) this.#watch(connection);
  }

  #dial(link: Link): PeerLink {
    this.#links.add(link);
    return linkOver({
      ask: async (plane, question, signal) => await this.#ask({ link, plane, signal }, question),
      stream: (route, ask, signal, sent) => this.#call({ ...route, link, signal }, ask, sent),
      tcpProbe: async (signal) => await this.#tcpProbe({ link, plane: "control", signal }),
      close: () => this.#close(link),
    });
  }

  #close(link: Link): void {
    link.isOpen = false;
    this.#links.delete(link);
    this.#breakAll((connection) => connection.link === link);
  }

  async *#call<Sent, Answer>(
    dialled: Dialled,
    ask: Ask<Sent, Answer>,
    sent: AsyncIterable<Sent>,
  ): AsyncGenerator<Answer, void> {
    using _ = this.#counted(dialled);
    const listener = this.#listenerAt(dialled) ?? (await this.#waitUntilTimeout(dialled));
    if (dialled.connection !== undefined) this.#blobConnections.get(dialled.link.address)?.add(dialled.connection);
    let isOver = false;
    const ways = this.#ways(dialled, listener, () => isOver);
    const call = new SimCall(dialled.link.nodeInfo(), listener, ways, ask);
    const connection = this.#begin(dialled, listener, call);
    try {
      yield* call.run(sent, dialled.signal);
    } finally {
      isOver = true;
      this.#end(connection);
    }
  }

  async #ask<Answer>(dialled: Dialled, ask: Question<Answer>): Promise<Answer> {
    using _ = this.#counted(dialled);
    const listener = this.#listenerAt(dialled) ?? (await this.#waitUntilTimeout(dialled));
    const { link, plane, signal } = dialled;
    const question = new SimQuestion(link.nodeInfo(), listener, this.#ways(dialled, listener), ask);
    const connection = this.#begin(dialled, listener, question);
    try {
      return await question.run(signal, this.#line(link.self.node, listener.self.node, plane).repeats());
    } finally {
      this.#end(connection);
    }
  }

  /** Whether the host accepts a connection. Its process is not asked. */
  async #tcpProbe(dialled: Dialled): Promise<boolean> {
    using _ = this.#counted(dialled);
    const { link, signal } = dialled;
    const listener = this.#listeners.get(link.address);
    if (listener === undefined) return this.#silent.has(link.address) ? await this.#waitUntilTimeout(dialled) : false;
    const { promise, resolve, reject } = Promise.withResolvers<boolean>();
    const giveUp = (): void => reject(cancelled(signal));
    if (signal.aborted) giveUp();
    signal.addEventListener("abort", giveUp, { once: true });
    const { there, back } = this.#ways(dialled, listener);
    there(() => back(() => resolve(true)));
    try {
      return await promise;
    } finally {
      signal.removeEventListener("abort", giveUp);
    }
  }

  #counted({ link: { self } }: Dialled): Disposable {
    const add = (more: number): void => void this.#calls.set(self.nonce, (this.#calls.get(self.nonce) ?? 0) + more);
    add(1);
    return { [Symbol.dispose]: () => add(-1) };
  }

  /** Returns `undefined` for a host without power. @throws {PeerError} when the call can't even begin. */
  #listenerAt({ link, signal }: Dialled): Listener | undefined {
    if (signal.aborted) throw cancelled(signal);
    if (!link.isOpen || this.#gone.has(link.nodeInfo)) throw unreachableError(link.address);
    const listener = this.#listeners.get(link.address);
    if (listener === undefined && !this.#silent.has(link.address)) throw unreachableError(link.address);
    return listener;
  }

  /** Waits for a host without power. @throws {PeerError} when the caller gives up, or when the host is back. */
  async #waitUntilTimeout({ link, signal }: Dialled): Promise<never> {
    const waiting = this.#silent.get(link.address);
    const { promise, resolve } = Promise.withResolvers<undefined>();
    const giveUp = (): void => resolve(undefined);
    const timer = this.#world.after(BREAK_AFTER_MS, giveUp);
    waiting?.add(giveUp);
    signal.addEventListener("abort", giveUp, { once: true });
    await promise;
    timer.cancel();
    waiting?.delete(giveUp);
    signal.removeEventListener("abort", giveUp);
    throw signal.aborted ? cancelled(signal) : unreachableError(link.address);
  }

  #ways({ link: { self }, plane, connection }: Dialled, listener: Listener, isOver = (): boolean => false): Ways {
    const way = (source: NodeId, target: NodeId, blobConnection?: number): Carry => {
      const carry = this.#transport(source, target, plane, blobConnection);
      return this.#bottlenecks.get(source)?.get(target)?.before(carry, isOver) ?? carry;
    };
    return { there: way(self.node, listener.self.node), back: way(listener.self.node, self.node, connection) };
  }

  #transport(source: NodeId, target: NodeId, plane: Plane, connection?: number): Carry {
    const carry = this.#line(source, target, plane).transport(connection);
    const witness = this.#witness;
    if (witness === undefined) return carry;
    return (deliver, bytes) => {
      const sentMs = this.#world.nowMs;
      const arrive = (): void => {
        witness({ source, target, plane, sentMs, arrivedMs: this.#world.nowMs });
        deliver();
      };
      carry(arrive, bytes);
    };
  }

  #begin({ link, plane }: Dialled, listener: Listener, call: Connection["call"]): Connection {
    const connection: Connection = { link, listener, plane, call, breakTimer: undefined, isHalfOpen: false };
    this.#running.add(connection);
    this.#watch(connection);
    return connection;
  }

  /** Forgets a call that has ended for its caller, unless its other end still believes in the connection. */
  #end(connection: Connection): void {
    if (connection.isHalfOpen) return;
    connection.breakTimer?.cancel();
    this.#running.delete(connection);
  }

  #halve(connection: Connection): void {
    connection.isHalfOpen = true;
    connection.breakTimer ??= this.#world.after(BREAK_AFTER_MS, () => this.#break(connection));
  }

  /** Starts `breakTimer` when the line of a call is cut, and cancels it when the line is healed. */
  #watch(connection: Connection): void {
    const { link, listener, plane, isHalfOpen } = connection;
    if (isHalfOpen) return;
    const [source, target] = [link.self.node, listener.self.node];
    if (!this.#line(source, target, plane).isCut && !this.#line(target, source, plane).isCut) {
      connection.breakTimer?.cancel();
      connection.breakTimer = undefined;
      return;
    }
    connection.breakTimer ??= this.#world.after(BREAK_AFTER_MS, () => this.#break(connection));
  }

  #break(connection: Connection): void {
    connection.call.break(unreachableError(connection.link.address));
    if (!connection.isHalfOpen) return;
    connection.breakTimer?.cancel();
    this.#running.delete(connection);
  }

  #breakAll(isBroken: (connection: Connection) => boolean): void {
    for (const connection of this.#running) if (isBroken(connection)) this.#break(connection);
  }

  /** Removes a node from the network. @returns the links that it had. */
  #depart(node: NodeId): readonly Link[] {
    for (const [address, { self }] of this.#listeners) if (self.node === node) this.#listeners.delete(address);
    // Code of the dead process may still run for a moment.
    const links = [...this.#links].filter(({ self }) => self.node === node);
    for (const link of links) {
      this.#gone.add(link.nodeInfo);
      this.#links.delete(link);
    }
    return links;
  }

  #linesOf(source: NodeId, target: NodeId): readonly SimLine[] {
    return PLANES.map((plane) => this.#line(source, target, plane));
  }

  #line(source: NodeId, target: NodeId, plane: Plane): SimLine {
    const lines = this.#lines.getOrInsertComputed(source, () => new Map()).getOrInsertComputed(target, () => ({}));
    lines[plane] ??= new SimLine(this.#world, this.#world.prngFor(`line ${source} to ${target} ${plane}`));
    return lines[plane];
  }
}
