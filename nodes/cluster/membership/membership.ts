/** The list of the cluster's members, as the rest of the node reads and changes it. `swim-driver.ts` keeps it current. */

import type { Evictions } from "../../../shared/auth/trust-domain.ts";
import { isNodeId, type NodeId } from "../../../shared/cluster/identity.ts";
import {
  type ClusterMember,
  isEvicted,
  type MemberDescription,
  type MemberLabels,
  type MemberUpdate,
} from "../../../shared/cluster/member.ts";
import { Listeners } from "../../../shared/collections/listeners.ts";
import type { PeerAddress } from "../../ports/peers.ts";
import type { MemberView } from "../../protocol/membership/member-table.ts";
import { INCARNATIONS_RESERVED } from "../../protocol/membership/own-status.ts";
import { Swim } from "../../protocol/membership/swim.ts";
import { blockWritesAfterDeparture, clearDeparture, hasDeparted, storeDeparture } from "./departure-mark.ts";
import { blockWritesWhileEvicted, isolationWarning, selfEvictionOf, storeEviction } from "./eviction.ts";
import { reserveIncarnations } from "./member-rows.ts";
import { SwimDriver, type SwimDriverDeps } from "./swim-driver.ts";

type MembershipDeps = SwimDriverDeps & { readonly labels: MemberLabels; readonly features?: readonly string[] };

export class Membership {
  readonly driver: SwimDriver;
  /** Throws if the node must not be admitted now. `PrefixLocks` sets it. */
  expectAdmissible: (node: NodeId) => void = () => undefined;
  readonly #deps: MembershipDeps;
  readonly #swim: Swim;
  readonly #listeners = new Listeners();
  #features: readonly string[];
  #evictionsMin: ReadonlyMap<string, number> = new Map();
  #isStarted = false;

  private constructor(deps: MembershipDeps, swim: Swim) {
    this.#deps = deps;
    this.#swim = swim;
    this.#features = deps.features ?? [];
    this.driver = new SwimDriver(deps, swim, () => {
      blockWritesWhileEvicted(deps.metadata, swim);
      this.#listeners.notify();
      this.#gossipRaisedEvictions();
    });
    blockWritesWhileEvicted(deps.metadata, swim);
  }

  /** Loads the stored members, and reserves SWIM incarnation numbers for this process. */
  static async open(deps: MembershipDeps): Promise<Membership> {
    const { metadata, random, clock, telemetry } = deps;
    const { node } = deps.ownInfo();
    const { reader } = metadata;
    const onDamaged = (error: Error): void => telemetry.log("warn", "a remembered member is damaged", { error });
    const lastReserved = await reader.nodeState.incarnationsReserved(onDamaged);
    const retained = await Array.fromAsync(reader.nodeState.members(onDamaged));
    const wantedUpto = lastReserved + INCARNATIONS_RESERVED;
    const hasLeft = await hasDeparted(metadata, lastReserved);
    if (hasLeft) blockWritesAfterDeparture(metadata);
    const isReserved = !hasLeft && (await reserveIncarnations({ node, metadata, telemetry }, wantedUpto));
    const reservedUpto = isReserved ? wantedUpto : lastReserved;

    const evictions = retained.find((news) => news.node === node)?.evictions ?? 0;
    const incarnation = Math.min(lastReserved + 1, reservedUpto);
    const self = { node, description: descriptionOf(deps), incarnation, reservedUpto, evictions, hasLeft };
    const seed = Buffer.from(random.bytes(4)).readUInt32LE();
    return new Membership(deps, new Swim(self, retained, seed, clock.monotonicMs()));
  }

  start(): void {
    this.#isStarted = true;
    this.driver.start();
    this.#gossipRaisedEvictions();
  }

  async stop(): Promise<void> {
    await this.driver.stop();
  }

  /** Returns each member once, this node first. */
  members(): readonly ClusterMember[] {
    return this.#swim.members().map((view) => this.#memberOf(view));
  }

  /** Whether the node is known, and has neither left nor been evicted. */
  isMember(node: NodeId): boolean {
    const known = this.#swim.updateFor(node);
    return known !== undefined && known.standing !== "left" && !isEvicted(known);
  }

  /** Whether another node needs an admission to return. That includes one that has left. */
  isEvicted(node: NodeId): boolean {
    if (node === this.#deps.metadata.self.node) return false;
    const gossiped = this.#swim.updateFor(node)?.evictions ?? 0;
    return isEvicted({ evictions: Math.max(gossiped, this.#evictionsMin.get(node) ?? 0) });
  }

  /** Returns the eviction count of each evicted node. */
  evictions(): Evictions {
    const evicted = this.#swim.fullState().filter((news) => isEvicted(news));
    return Object.fromEntries(evicted.map(({ node, evictions }) => [node, evictions]));
  }

  /** Applies evictions that gossip may not have brought yet, also to nodes that become known later. */
  raiseEvictions(evictions: Evictions): void {
    this.#evictionsMin = new Map(Object.entries(evictions));
    this.#gossipRaisedEvictions();
  }

  /** Returns the latest update about `node`, if it is known. */
  gossipAbout(node: NodeId): readonly MemberUpdate[] {
    const news = this.#swim.updateFor(node);
    return news === undefined ? [] : [news];
  }

  /** Returns the hash of the member list, by which two nodes compare their lists. */
  digest(): Uint8Array {
    return this.#swim.digest();
  }

  /**
   * Says that this node has left or was evicted; `undefined` for a member, also one that is still leaving, and for an
   * evicted node without other members: see `blockWritesWhileEvicted`. Cheap enough for every request.
   */
  get whyNotMember(): string | undefined {
    const { writeGate } = this.#deps.metadata;
    const leaving = writeGate.reason("leaving");
    return leaving !== undefined && this.hasLeft ? leaving : writeGate.reason("membership");
  }

  /** A warning if this node accepts pushes that replicate to no other node; otherwise `undefined`. */
  get isolation(): string | undefined {
    return isolationWarning(this.#deps.ownInfo().node, this.#swim);
  }

  /** Maps advertised and configured (`routes`) addresses to the other members. In a conflict, the first wins. */
  membersByAddress(): ReadonlyMap<PeerAddress, ClusterMember> {
    const [, ...others] = this.members();
    const members = new Map<PeerAddress, ClusterMember>();
    for (const member of others) {
      members.getOrInsert(member.address, member);
      members.getOrInsert(this.#deps.routes.get(member.node) ?? member.address, member);
    }
    return members;
  }

  /** Calls `listener` when a member's status, incarnation or address changes. */
  readonly onChanged = this.#listeners.add;

  /** Evicts a member, or admits it again. The decision is stored durably before it is gossiped. */
  async setEvicted(node: NodeId, shouldEvict: boolean): Promise<void> {
    if (!shouldEvict) this.expectAdmissible(node);
    if (!(await storeEviction(this.#deps.metadata, this.#swim, node, shouldEvict))) return;
    this.driver.dispatch({ kind: "decided", node, isEvicted: shouldEvict, nowMs: this.#deps.clock.monotonicMs() });
  }

  /** Gossips this node's changed description. */
  announceSelf(): void {
    this.driver.dispatch({
      kind: "renamed",
      description: descriptionOf({ ...this.#deps, features: this.#features }),
      nowMs: this.#deps.clock.monotonicMs(),
    });
  }

  addFeature(feature: string): void {
    if (this.#features.includes(feature)) return;
    this.#features = [...this.#features, feature];
    this.announceSelf();
  }

  removeFeature(feature: string): void {
    if (!this.#features.includes(feature)) return;
    this.#features = this.#features.filter((other) => other !== feature);
    this.announceSelf();
  }

  get hasLeft(): boolean {
    return this.#swim.updateFor(this.#deps.metadata.self.node)?.standing === "left";
  }

  /** Stores and gossips that this node has left. Its data must have been handed over already. */
  async announceLeave(): Promise<void> {
    const { metadata, telemetry, clock } = this.#deps;
    const selfEviction = selfEvictionOf(this.#swim.updateFor(metadata.self.node));
    if (!(await storeDeparture(metadata, selfEviction))) {
      telemetry.log("warn", "could not store that this node has left: after a restart it will count as evicted");
    }
    blockWritesAfterDeparture(metadata);
    this.driver.dispatch({ kind: "leave", evictions: selfEviction?.evictions, nowMs: clock.monotonicMs() });
  }

  /** Undoes `announceLeave`, if there was one. The self-eviction ends by a member's admission, or `admitsItself`. */
  async rejoin(admitsItself = false): Promise<void> {
    const { metadata, clock } = this.#deps;
    if (!this.hasLeft) return;
    const own = this.#swim.updateFor(metadata.self.node);
    const admission =
      admitsItself && own !== undefined && isEvicted(own) ? { ...own, evictions: own.evictions + 1 } : undefined;
    await clearDeparture(metadata, admission);
    this.driver.dispatch({ kind: "rejoin", evictions: admission?.evictions, nowMs: clock.monotonicMs() });
    metadata.writeGate.lift("leaving");
  }

  receiveGossip(by: NodeId, news: readonly MemberUpdate[]): void {
    this.driver.dispatch({ kind: "gossip-received", by, news, nowMs: this.#deps.clock.monotonicMs() });
  }

  #gossipRaisedEvictions(): void {
    const own = this.#deps.metadata.self.node;
    const raised = [...this.#evictionsMin].flatMap(([node, evictions]) => {
      const known = isNodeId(node) && node !== own ? this.#swim.updateFor(node) : undefined;
      return known !== undefined && known.evictions < evictions ? { ...known, evictions } : [];
    });
    if (this.#isStarted && raised.length > 0) this.receiveGossip(own, raised);
  }

  #memberOf({ node, description, status, incarnation, sinceMs }: MemberView): ClusterMember {
    const { cluster, node: own } = this.#deps.metadata.self;
    const { region, origin, boot, nonce, advertise, labels, protocol, features } = description;
    const [address, isSelf] = [advertise.peer, node === own];
    return {
      cluster,
      node,
      region,
      origin,
      boot,
      nonce,
      address,
      registry: advertise.registry,
      incarnation,
      labels,
      protocol,
      features,
      isSelf,
      status,
      sinceMs,
    };
  }
}

function descriptionOf({ ownInfo, labels, features = [] }: MembershipDeps): MemberDescription {
  const { region, origin, boot, nonce, protocol, advertise, version } = ownInfo();
  return { region, origin, boot, nonce, protocol, advertise, version, labels, features };
}
