/**
 * Nodes that replicate their metadata in one simulated world: the production store, directory, replication and peer
 * service on simulated ports. There is no HTTP interface; tests write directly to the stores.
 */

import { everyRowOf } from "../../../cluster-sim/host/host-store.ts";
import type { Wire } from "../../../cluster-sim/network/sim-message.ts";
import { SimNetwork } from "../../../cluster-sim/network/sim-network.ts";
import { SimClock } from "../../../cluster-sim/ports/sim-clock.ts";
import { SimDisk } from "../../../cluster-sim/ports/sim-disk.ts";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import type { DiskOperation } from "../../../cluster-sim/ports/sim-staging.ts";
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import { World } from "../../../cluster-sim/world.ts";
import { AntiEntropy } from "../../../nodes/cluster/anti-entropy/anti-entropy.ts";
import { VerifyState } from "../../../nodes/cluster/anti-entropy/verify-state.ts";
import { ImageFeed } from "../../../nodes/cluster/images/image-feed.ts";
import { Membership } from "../../../nodes/cluster/membership/membership.ts";
import { PeerDirectory } from "../../../nodes/cluster/membership/peer-directory.ts";
import { createPeerService } from "../../../nodes/cluster/peer-service.ts";
import { Placement } from "../../../nodes/cluster/placement/placement.ts";
import { openPolicyView } from "../../../nodes/cluster/policy/current-policy.ts";
import { FetchContent } from "../../../nodes/cluster/replication/fetch-content.ts";
import { ProbeMiss } from "../../../nodes/cluster/replication/probe-miss.ts";
import { Replicate } from "../../../nodes/cluster/replication/replicate.ts";
import { Workers } from "../../../nodes/cluster/runtime/worker.ts";
import { ClusterView } from "../../../nodes/cluster/status/cluster-view.ts";
import { createTransfers } from "../../../nodes/cluster/transfer/transfers.ts";
import { UpstreamAccess } from "../../../nodes/cluster/upstreams/upstream-access.ts";
import type { Kv, KvWrite } from "../../../nodes/ports/kv.ts";
import type { NodeInfo, PeerService, Peers } from "../../../nodes/ports/peers.ts";
import type { Rate } from "../../../nodes/protocol/token-bucket.ts";
import { Blobs } from "../../../nodes/storage/blobs/blobs.ts";
import { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import { type NodeId, parseClusterId, parseNodeId, parseRegion } from "../../../shared/cluster/identity.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { Recorded } from "./pulling-node.ts";

export type ClusterOptions = {
  readonly seed?: string | number;
  readonly nodes?: number;
  /** Number of regions that the nodes are spread over; by default, each has its own. */
  readonly regions?: number;
  /** Number of ops that the log keeps of each origin. */
  readonly opLogOpsMax?: number;
  /** Number of registers that an audit names in one question. */
  readonly laneRegistersMax?: number;
  /** Limit on the rate at which a node takes the ops of each origin from streams. */
  readonly receivedRate?: Rate;
  /** Milliseconds that committing a batch takes. */
  readonly commitMs?: number;
  /** Returns the error with which an operation on a node's disk fails, if it does. */
  readonly diskFault?: (node: string, operation: DiskOperation) => Error | undefined;
  /** Indexes of the nodes that each node is told to join; by default, all. */
  readonly seeds?: readonly number[];
  /** Wraps the port through which a node reaches its peers. */
  readonly wrapPeers?: (peers: Peers, self: NodeInfo) => Peers;
  /** Encoding of messages on the network; by default, they are only copied. */
  readonly wire?: Wire;
};

/** What survives a node's process. */
type Machine = { readonly name: NodeId; readonly clock: SimClock; kv: SimKv; readonly disk: SimDisk; address: string };

/** A running process of a node. */
export type LivingNode = {
  readonly name: NodeId;
  readonly self: NodeInfo;
  readonly kv: Kv;
  readonly policy: PolicyView;
  readonly metadata: Metadata;
  readonly blobs: Blobs;
  readonly directory: PeerDirectory;
  readonly replicate: Replicate;
  readonly fetchContent: FetchContent;
  readonly workers: Workers;
  readonly probeMiss: ProbeMiss;
  readonly membership: Membership;
  readonly view: ClusterView;
  readonly verifyState: VerifyState;
  readonly service: PeerService;
  readonly telemetry: Recorded;
  readonly timers: SimTimers;
  readonly stop: () => Promise<void>;
};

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
    this.network = new SimNetwork(this.world, { wire: options.wire });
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
  {
    opLogOpsMax,
    laneRegistersMax,
    regions,
    receivedRate,
    commitMs = 2,
    seeds,
    wrapPeers = (peers) => peers,
  }: ClusterOptions,
): Promise<LivingNode> {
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
  const telemetry = new Recorded();
  const random = world.prngFor(`${name} from ${world.nowMs}`);
  const metadata = await Metadata.open(
    { kv, clock, random, telemetry, ...(opLogOpsMax === undefined ? {} : { opLogOpsMax }) },
    { cluster: parseClusterId("test"), node: name, region: parseRegion(regionOf(name, names, regions)) },
  );
  const self: NodeInfo = {
    ...metadata.self,
    protocol: { min: 1, max: 1 },
    advertise: { registry: `http://${name}:5000`, peer: address },
    version: "1",
  };
  const ports = { clock, timers, random, telemetry };
  const blobs = new Blobs({ disk, metadata, ...ports, blobInlineBytesMax: 0 });
  const directory = new PeerDirectory({
    greeting: self,
    join: (seeds === undefined ? names : seeds.flatMap((seed) => names[seed] ?? [])).map((other) => `${other}:7000`),
    peers: wrapPeers(
      network.peers(() => self),
      self,
    ),
    fence: (cause) => metadata.fence(cause),
    writeGate: metadata.writeGate,
    ...ports,
  });
  const onContradicted = (): void => metadata.fence(new Error("its data directory was restored from an older copy"));
  const labels = { zone: "", role: "full", capacityBytes: undefined, costClass: "" } as const;
  const membership = await Membership.open({
    ownInfo: () => self,
    labels,
    routes: new Map(),
    metadata,
    directory,
    ...ports,
  });
  const rate = receivedRate === undefined ? {} : { receivedRate };
  const replicate = new Replicate({ metadata, directory, membership, onContradicted, ...rate, ...ports });
  const workers = new Workers(ports);
  const fetchContent = new FetchContent({ metadata, directory, workers, ...ports });
  const probeMiss = new ProbeMiss({ metadata, directory, ...ports });
  const watchDisk = { shortage: undefined, space: undefined };
  const audit = await AntiEntropy.open({ workers, metadata, directory, laneRegistersMax, ...ports });
  const verifyState = new VerifyState({ metadata, directory, membership, audit, clock, timers });
  const policy = await openPolicyView(metadata, telemetry);
  const upstreamAccess = new UpstreamAccess({ ...ports, metadata, policy, isRescue: false });
  const transfers = createTransfers({ upstreamAccess, metadata, blobs, directory, membership, policy, disk, ...ports });
  const { fetchBlob } = transfers;
  const idleWorkers = new Workers(ports);
  const feed = await ImageFeed.open({ kv, metadata, workers: idleWorkers, ...ports });
  // It is not started, so blobs move only when a test asks for that.
  const placement = new Placement({
    metadata,
    blobs,
    policy,
    directory,
    membership,
    fetchBlob,
    feed,
    workers: idleWorkers,
    disk,
    ...ports,
  });
  const view = new ClusterView({
    upstreamAccess: { counters: { report: () => [] } },
    events: { webhooks: () => [] },
    gate: { check: async () => undefined },
    newNode: { isWaiting: false, soloSinceMs: undefined, whyRefusing: () => undefined },
    impairments: { isImpaired: false, outage: undefined },
    pushes: { repositories: () => [] },
    placement,
    policy,
    ownInfo: () => self,
    metadata,
    blobs,
    directory,
    membership,
    replicate,
    watchDisk,
    ...ports,
  });
  const gc = {
    perform: async () => await Promise.reject(new Error("this node collects no garbage")),
    purgeStep: async () => await Promise.reject(new Error("this node collects no garbage")),
  };
  const pulls = { lastPulls: noClients };
  const answering = { metadata, pulls, blobs, gc, transfers, directory, membership, replicate, audit, placement };
  const overrule = { settle: async () => undefined };
  const earlyCopy = { offerUploads: { read: noUploads }, acceptOffers: { run: noUploads } };
  const others = { overrule, clusterView: view, departures: { answer: noClients } };
  const pushes = { noteFound: () => undefined };
  const service = createPeerService({ ownInfo: () => self, pushes, ...answering, ...earlyCopy, ...others });
  const stopListening = network.listen(self, service);
  directory.start();
  membership.start();
  replicate.start();
  workers.start();
  const stop = async (): Promise<void> => {
    await Promise.all([idleWorkers.stop(), fetchBlob.stop()]);
    await Promise.all([workers.stop(), replicate.stop(), membership.stop(), directory.stop()]);
    stopListening();
  };
  return {
    name,
    self,
    kv,
    policy,
    metadata,
    blobs,
    directory,
    replicate,
    fetchContent,
    workers,
    probeMiss,
    membership,
    view,
    verifyState,
    service,
    telemetry,
    timers,
    stop,
  };
}

function noUploads(): never {
  throw new Error("these nodes take no uploads");
}

function noClients(): never {
  throw new Error("this node serves no clients");
}
