/**
 * Whole nodes in one simulated world, for tests of how they replicate their metadata. Tests write directly to the stores
 * and look at the parts of a node; `sim-cluster.ts` goes through the operations instead.
 */

import { everyRowOf } from "../../../cluster-sim/host/host-store.ts";
import { SimNetwork } from "../../../cluster-sim/network/sim-network.ts";
import { SimClock } from "../../../cluster-sim/ports/sim-clock.ts";
import { SimDisk } from "../../../cluster-sim/ports/sim-disk.ts";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import type { DiskOperation } from "../../../cluster-sim/ports/sim-staging.ts";
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import { World } from "../../../cluster-sim/world.ts";
import { nodeOf, type Tunables } from "../../../nodes/node.ts";
import type { Kv, KvWrite } from "../../../nodes/ports/kv.ts";
import type { NodeInfo, Peers } from "../../../nodes/ports/peers.ts";
import type { SendWebhook } from "../../../nodes/ports/webhooks.ts";
import { openParts } from "../../../nodes/wiring/parts.ts";
import { type NodeId, parseNodeId } from "../../../shared/cluster/identity.ts";
import { parseNodeConfig } from "../../../shared/config/config.ts";
import { Recorded } from "./pulling-node.ts";

export type ClusterOptions = Pick<Tunables, "opLogOpsMax" | "laneRegistersMax" | "receivedRate"> & {
  readonly seed?: string | number;
  readonly nodes?: number;
  /** Number of regions that the nodes are spread over; by default, each has its own. */
  readonly regions?: number;
  /** Milliseconds that committing a batch takes. */
  readonly commitMs?: number;
  /** Returns the error with which an operation on a node's disk fails, if it does. */
  readonly diskFault?: (node: string, operation: DiskOperation) => Error | undefined;
  /** Indexes of the nodes that each node is told to join; by default, all. */
  readonly seeds?: readonly number[];
  /** Wraps the port through which a node reaches its peers. */
  readonly wrapPeers?: (peers: Peers, self: NodeInfo) => Peers;
  /** Gives each node one webhook, and answers what the node sends to it. */
  readonly webhookOf?: (node: NodeId) => SendWebhook;
};

/** What survives a node's process. */
type Machine = { readonly name: NodeId; readonly clock: SimClock; kv: SimKv; readonly disk: SimDisk; address: string };

/** A running process of a node. */
export type LivingNode = Awaited<ReturnType<typeof startNode>>;

export class ReplicatingCluster {
  readonly world: World;
  readonly network: SimNetwork;
  readonly names: readonly NodeId[];
  readonly #options: ClusterOptions;
  readonly #machines: ReadonlyMap<NodeId, Machine>;
  readonly #living = new Map<NodeId, LivingNode>();

  constructor(options: ClusterOptions = {}) {
    this.#options = options;
    this.world = new World(options.seed ?? 1);
    this.network = new SimNetwork(this.world);
    this.names = Array.from({ length: options.nodes ?? 3 }, (_, index) => parseNodeId(`n${index + 1}`));
    this.#machines = new Map(this.names.map((name) => [name, newMachine(this.world, name, options)]));
  }

  /** Starts a cluster, and waits until its nodes have found each other. */
  static async start(options: ClusterOptions = {}): Promise<ReplicatingCluster> {
    const cluster = new ReplicatingCluster(options);
    for (const name of cluster.names) await cluster.start(name);
    await cluster.world.runFor(1_000);
    return cluster;
  }

  /** The running nodes, in the order of their names. */
  get living(): readonly LivingNode[] {
    return this.names.flatMap((name) => this.#living.get(name) ?? []);
  }

  isAlive(name: NodeId): boolean {
    return this.#living.has(name);
  }

  node(index: number): LivingNode {
    const node = this.#living.get(this.name(index));
    if (node === undefined) throw new Error(`node ${index} is not alive`);
    return node;
  }

  async start(name: NodeId): Promise<LivingNode> {
    const node = await this.world.run(startNode(this.#machine(name), this, this.#options));
    this.#living.set(name, node);
    return node;
  }

  /** Ends the process cleanly. */
  async stop(name: NodeId): Promise<void> {
    const node = this.#living.get(name);
    if (node === undefined) return;
    this.#living.delete(name);
    await this.world.run(node.stop());
  }

  /** Kills the process. Everything that was not synced is lost. */
  crash(name: NodeId): void {
    this.#living.get(name)?.timers.stop();
    this.#living.delete(name);
    this.network.kill(name);
    this.#machine(name).kv.crash();
    this.#machine(name).disk.crash();
  }

  disk(name: NodeId): SimDisk {
    return this.#machine(name).disk;
  }

  /** Returns the name of a node, whether it runs or not. */
  name(index: number): NodeId {
    const name = this.names[index];
    if (name === undefined) throw new Error(`there is no node ${index}`);
    return name;
  }

  /** Returns a copy of the node's store. */
  async backUp(name: NodeId): Promise<SimKv> {
    const copy = new SimKv();
    const writes: KvWrite[] = [];
    for await (const entry of everyRowOf(this.#machine(name).kv)) writes.push({ kind: "put", ...entry });
    await copy.commit(writes);
    return copy;
  }

  /** Replaces the store of a node that is not running. */
  putBack(name: NodeId, kv: SimKv): void {
    this.#machine(name).kv = kv;
  }

  /** Stops the node, and starts it on another store. */
  async restartOn(name: NodeId, kv: SimKv): Promise<void> {
    await this.stop(name);
    this.putBack(name, kv);
    await this.start(name);
  }

  /** Changes the address on which the node listens from its next start on. */
  move(name: NodeId, address: string): void {
    this.#machine(name).address = address;
  }

  /** Shifts a node's wall clock, which stays so after restarts. */
  shiftClock(name: NodeId, byMs: number): void {
    this.#machine(name).clock.shift(byMs);
  }

  pairs(): readonly (readonly [NodeId, NodeId])[] {
    return this.names.flatMap((left, index) => this.names.slice(index + 1).map((right) => [left, right] as const));
  }

  healAll(): void {
    for (const [left, right] of this.pairs()) this.network.heal(left, right);
  }

  /** Reports whether all running nodes have the same registers. */
  isLevel(): boolean {
    return new Set(this.living.map(({ metadata }) => metadata.stateHash())).size <= 1;
  }

  async stopAll(): Promise<void> {
    for (const { name } of this.living) await this.stop(name);
  }

  #machine(name: NodeId): Machine {
    const machine = this.#machines.get(name);
    if (machine === undefined) throw new Error(`no node is called ${name}`);
    return machine;
  }
}

/** Counts the origins that the node has given up because a peer holds more of their ops. */
export function contradictions({ telemetry }: LivingNode): number {
  return telemetry.valueOf("meridian_origins_sealed_total", { reason: "contradicted" });
}

function regionOf(name: NodeId, names: readonly NodeId[], regions: number | undefined): string {
  return regions === undefined ? `r-${name}` : `region-${names.indexOf(name) % regions}`;
}

function newMachine(world: World, name: NodeId, { diskFault }: ClusterOptions): Machine {
  const disk = new SimDisk({
    prng: world.prngFor(`disk ${name}`),
    fault: (operation) => diskFault?.(name, operation),
  });
  return { name, clock: new SimClock(world), kv: new SimKv(), disk, address: `${name}:7000` };
}

async function startNode(
  { name, clock, kv: stored, disk, address }: Machine,
  { world, network, names }: Pick<ReplicatingCluster, "world" | "network" | "names">,
  { regions, commitMs = 2, seeds, wrapPeers = (peers) => peers, webhookOf, ...tunables }: ClusterOptions,
) {
  const timers = new SimTimers(world);
  const kv: Kv = {
    get: stored.get,
    getMany: stored.getMany,
    entries: stored.entries,
    onFailed: stored.onFailed,
    close: stored.close,
    commit: async (writes) => {
      await timers.sleep(commitMs);
      await stored.commit(writes);
    },
  };
  const join = (seeds === undefined ? names : seeds.flatMap((seed) => names[seed] ?? [])).map((one) => `${one}:7000`);
  const webhooks = webhookOf === undefined ? [] : [{ url: "http://127.0.0.1/" }];
  const parsed = parseNodeConfig({
    cluster: "test",
    node: name,
    region: regionOf(name, names, regions),
    join,
    webhooks,
  });
  if (parsed.kind === "invalid") throw new Error(JSON.stringify(parsed.problems));
  const telemetry = new Recorded();
  const random = world.prngFor(`${name} from ${world.nowMs}`);
  const peers = (ownInfo: () => NodeInfo): Peers => wrapPeers(network.peers(ownInfo), ownInfo());
  const parts = await openParts(
    parsed.config,
    { registry: `http://${name}:5000`, peer: address },
    { clock, timers, random, telemetry, disk, kv, peers, sendWebhook: webhookOf?.(name) },
    // An upgraded cluster without a policy copies no blobs by itself, so they move only when a test asks for that.
    { isUpgraded: true, blobInlineBytesMax: 0, ...tunables },
  );
  const node = nodeOf(parts);
  const stopListening = network.listen(node.self, node.peerService);
  node.start();
  const { core, events, replicate, probeMiss, verifyState, clusterView: view } = parts;
  return {
    ...core,
    name,
    self: node.self,
    telemetry,
    timers,
    events,
    replicate,
    probeMiss,
    paths: parts.members.paths,
    verifyState,
    view,
    service: node.peerService,
    stop: async (): Promise<void> => {
      await node.stop();
      stopListening();
      stored.reopen();
    },
  };
}
