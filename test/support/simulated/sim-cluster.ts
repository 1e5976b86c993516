/** Whole nodes in a simulated world, which tests drive through their operations. `eu-2` is a node in eu. */

import { fixtureDigest } from "../../../cluster-sim/fixture-digest.ts";
import { everyRowOf } from "../../../cluster-sim/host/host-store.ts";
import type { HubLink } from "../../../cluster-sim/network/hub-link.ts";
import type { LineQuality } from "../../../cluster-sim/network/sim-line.ts";
import { SimNetwork } from "../../../cluster-sim/network/sim-network.ts";
import { SimClock } from "../../../cluster-sim/ports/sim-clock.ts";
import { SimDisk } from "../../../cluster-sim/ports/sim-disk.ts";
import { SimTarget } from "../../../cluster-sim/ports/sim-export-targets.ts";
import { SimKeyFiles } from "../../../cluster-sim/ports/sim-key-files.ts";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import type { DiskOperation } from "../../../cluster-sim/ports/sim-staging.ts";
import { SimTelemetry } from "../../../cluster-sim/ports/sim-telemetry.ts";
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import { SimUpstreams } from "../../../cluster-sim/ports/sim-upstreams.ts";
import { World } from "../../../cluster-sim/world.ts";
import { type Node, nodeOf, type Tunables } from "../../../nodes/node.ts";
import type { Disk } from "../../../nodes/ports/disk.ts";
import type { ExportTargets } from "../../../nodes/ports/export-targets.ts";
import type { Kv, KvWrite } from "../../../nodes/ports/kv.ts";
import type { Ports } from "../../../nodes/ports/ports.ts";
import type { Scanner } from "../../../nodes/ports/scanner.ts";
import type { Operations } from "../../../nodes/wiring/operations.ts";
import { openParts, type Parts } from "../../../nodes/wiring/parts.ts";
import { type NodeId, parseNodeId } from "../../../shared/cluster/identity.ts";
import { parseNodeConfig } from "../../../shared/config/config.ts";
import { invariant } from "../../../shared/invariant.ts";
import { Lazy } from "../../../shared/lazy.ts";
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { RowCounter } from "./counting-kv.ts";

export const SIGNAL = new AbortController().signal;
export const ROUND_TRIP_MS = 100;
const actor = "test";

export type Settings = {
  readonly config?: object;
  readonly isRescue?: boolean;
  readonly tunables?: Tunables;
  readonly scanner?: Scanner;
  readonly exportTargets?: ExportTargets;
  /** The URL of a load balancer, to advertise in place of the node's own. */
  readonly registry?: string;
  /** The address for peers, in place of `NAME.test:7000`. */
  readonly address?: string;
  /** How long the store takes to commit a batch. By default no time passes. */
  readonly commitMs?: number;
  /** Returns the error with which an operation on the disk fails, if it does. */
  readonly diskFault?: (node: string, operation: DiskOperation) => Error | undefined;
  /** Replaces ports of the member. */
  readonly ports?: Partial<Ports>;
  /** Like `ports`, but called for each process. */
  readonly portsOf?: (member: Member, isDead: () => boolean) => Partial<Ports>;
};

export type ClusterSettings = Settings & { readonly wan?: Partial<LineQuality> };

/** Returns a manifest with the first blob as its config, and the others as layers. */
export function manifestOf(blobs: readonly Buffer[], note = ""): Buffer {
  const [config, ...layers] = blobs.map((blob) => ({
    mediaType: "application/octet-stream",
    digest: fixtureDigest(blob),
    size: blob.length,
  }));
  return Buffer.from(
    JSON.stringify({ schemaVersion: 2, mediaType: OCI_IMAGE_MANIFEST, config, layers, annotations: { note } }),
  );
}

/** The parts of a node's process that tests of replication and membership use. */
export type LivingNode = Parts["core"] &
  Pick<Parts, "events" | "webhooks" | "replicate" | "probeMiss" | "verifyState"> & {
    readonly name: NodeId;
    readonly telemetry: SimTelemetry;
    readonly timers: SimTimers;
    readonly self: Node["self"];
    readonly service: Node["peerService"];
    readonly paths: Parts["members"]["paths"];
    readonly view: Parts["clusterView"];
  };

export class SimCluster {
  readonly world: World;
  readonly network: SimNetwork;
  readonly upstreams: SimUpstreams;
  /** Takes the exports to any address. */
  readonly target: SimTarget;
  readonly members: readonly Member[];

  private constructor(names: readonly string[], world = new World(), regionOf?: (name: string) => string) {
    this.world = world;
    this.network = new SimNetwork(world);
    this.upstreams = new SimUpstreams(world);
    this.target = new SimTarget(world);
    this.members = names.map((name) => new Member(this, name, regionOf?.(name)));
  }

  /** For a test that starts each member in its own way. Clusters in one `world` have separate networks. */
  static unstarted(names: readonly string[], world?: World, regionOf?: (name: string) => string): SimCluster {
    return new SimCluster(names, world, regionOf);
  }

  static async start(names: readonly string[], settings: ClusterSettings = {}): Promise<SimCluster> {
    const cluster = new SimCluster(names);
    await cluster.startAll(settings);
    return cluster;
  }

  async startAll(settings: ClusterSettings): Promise<void> {
    for (const member of this.members) {
      for (const { name, region } of this.members) {
        const quality =
          region === member.region ? { latencyMs: 0.5 } : { latencyMs: ROUND_TRIP_MS / 2, ...settings.wan };
        this.network.set(member.name, name, quality);
      }
      await member.start(settings);
    }
    await this.world.runFor(5_000);
  }

  /** Starts an edge of this cluster, whose link leads to the first node. `follow` has further keys of that section. */
  async startEdge(
    name: string,
    follow: object = {},
    config: object = {},
    tunables: Tunables = {},
  ): Promise<{ edge: Member; link: HubLink }> {
    const [edge, link] = [new Member(this, name), this.upstreams.hubLinkOf(name)];
    link.routeTo(this.members[0]);
    await edge.start({ config: { join: [], follow: { url: "https://hub.test", ...follow }, ...config }, tunables });
    return { edge, link };
  }

  /** Returns a member by its name or index, whether it runs or not. */
  at(which: string | number): Member {
    const member = this.members.find(({ name }, index) => name === which || index === which);
    invariant(member !== undefined, "the cluster has this node");
    return member;
  }

  name(index: number): NodeId {
    return this.at(index).name;
  }

  node(index: number): LivingNode {
    return this.at(index).process;
  }

  get names(): readonly NodeId[] {
    return this.members.map(({ name }) => name);
  }

  get living(): readonly LivingNode[] {
    return this.members.flatMap((member) => (member.listening === undefined ? [] : [member.process]));
  }

  /** Reports whether all running nodes have the same registers. */
  isLevel(): boolean {
    return new Set(this.living.map(({ metadata }) => metadata.stateHash())).size <= 1;
  }

  async stopAll(): Promise<void> {
    for (const { name } of this.living) await this.at(name).shutDown();
  }

  pairs(): readonly (readonly [NodeId, NodeId])[] {
    return this.names.flatMap((left, index) => this.names.slice(index + 1).map((right) => [left, right] as const));
  }

  healAll(): void {
    for (const [left, right] of this.pairs()) this.network.heal(left, right);
  }

  /** Applies a policy at the first node, and lets it spread. */
  async apply(policy: PolicyDocument): Promise<void> {
    const [first] = this.members;
    await first?.run(async ({ applyPolicy }) => await applyPolicy.run({ text: JSON.stringify(policy), actor }));
    await this.world.runFor(1_000);
  }

  /** Lets time pass until `isDone`, but at most `limitMs`. The caller asserts the outcome. */
  async runUntil(isDone: () => boolean, limitMs: number): Promise<void> {
    const endMs = this.world.nowMs + limitMs;
    while (!isDone() && this.world.nowMs < endMs) await this.world.runFor(Math.min(250, endMs - this.world.nowMs));
  }

  /**
   * Lets `durationMs` pass while all processes are suspended, and then ten seconds, in which each timer that is due fires
   * once. An idle hour takes seconds of CPU, so use this to wait for work with a long period.
   */
  async suspendFor(durationMs: number): Promise<void> {
    const suspended = this.living.map(({ timers }) => timers);
    for (const timers of suspended) timers.hold();
    await this.world.runFor(durationMs);
    for (const timers of suspended) timers.release();
    await this.world.runFor(10_000);
  }

  /** Cuts a node off from all others. Returns the function that heals the cut. */
  isolate({ name }: Member): () => void {
    for (const other of this.members) this.network.cut(name, other.name);
    return () => {
      for (const other of this.members) this.network.heal(name, other.name);
    };
  }

  /** Bytes of blobs that have crossed from one region to another. */
  wanBytes(source: string, target: string): number {
    const labels = { source, target, kind: "blob" };
    return this.members.reduce((sum, { telemetry }) => sum + telemetry.read("meridian_wan_bytes_total", labels), 0);
  }

  holders(blob: Buffer): readonly string[] {
    const digest = fixtureDigest(blob);
    return this.members.filter(({ disk }) => disk.image().has(digest)).map(({ name }) => name);
  }
}

export class Member {
  readonly name: NodeId;
  readonly region: string;
  readonly storageFaults = { takenBytes: 0, diskMs: 0 };
  /** Calls of its ports that a test answers itself, from now on. `disk` and `kv` keep the real ones. */
  readonly replaced: { disk?: Partial<Disk>; kv?: Partial<Kv> } = {};
  readonly disk = new SimDisk({
    capacityBytes: 2 ** 40,
    takenBytes: () => this.storageFaults.takenBytes,
    fault: (operation) => this.#settings.diskFault?.(this.name, operation),
    pause: async () => {
      const { diskMs } = this.storageFaults;
      await (diskMs === 0 ? Promise.resolve() : this.#cluster.world.delay(diskMs));
    },
  });
  readonly keyFiles = new SimKeyFiles();
  kv = new SimKv();
  rowsRead = new RowCounter(this.kv);
  readonly telemetry = new SimTelemetry();
  readonly clock: SimClock;
  readonly #cluster: SimCluster;
  #settings: Settings = {};
  #parts: Parts | undefined;
  #node: Node | undefined;
  #timers: SimTimers | undefined;
  #crashes = 0;
  #stopListening: (() => void) | undefined;

  constructor(cluster: SimCluster, name: string, region = name.slice(0, name.indexOf("-"))) {
    this.#cluster = cluster;
    this.name = parseNodeId(name);
    this.region = region;
    this.clock = new SimClock(cluster.world);
  }

  get node(): Node {
    invariant(this.#node !== undefined, "the node runs");
    return this.#node;
  }

  get parts(): Parts {
    invariant(this.#parts !== undefined, "the node runs");
    return this.#parts;
  }

  get process(): LivingNode {
    invariant(this.#timers !== undefined, "the node runs");
    const { name, telemetry, node, parts } = this;
    const { core, events, webhooks, replicate, probeMiss, verifyState, members, clusterView: view } = parts;
    const ofNode = { name, telemetry, timers: this.#timers, self: node.self, service: node.peerService };
    return { ...core, ...ofNode, events, webhooks, replicate, probeMiss, verifyState, paths: members.paths, view };
  }

  /** `undefined` while it is down. */
  get listening(): Node | undefined {
    return this.#stopListening === undefined ? undefined : this.#node;
  }

  /** Those of the last start. */
  get settings(): Settings {
    return this.#settings;
  }

  /** Changes settings from the next start on. */
  configure(settings: Settings): void {
    this.#settings = { ...this.#settings, ...settings };
  }

  get timersPending(): number {
    return this.#timers?.pending ?? 0;
  }

  get timersFired(): number {
    return this.#timers?.fired ?? 0;
  }

  async start(settings = this.#settings): Promise<void> {
    await this.open(settings);
    this.#stopListening = this.#cluster.network.listen(this.node.self, this.node.peerService);
    this.#cluster.network.registries.listen(`http://${this.name}.test:5000`, () => this.listening);
    this.node.start();
  }

  /** Goes as far as a start that then cannot open its ports. */
  async open(settings = this.#settings): Promise<void> {
    const { world, network, members, upstreams, target } = this.#cluster;
    const { name, region, clock, telemetry } = this;
    const parsed = parseNodeConfig({
      node: name,
      region,
      join: members.map((member) => `${member.name}.test:7000`),
      // Lets nodes with accounts be peers without certificates.
      insecure: true,
      ...settings.config,
    });
    if (parsed.kind === "invalid") throw new Error(JSON.stringify(parsed.problems));
    const random = world.prngFor(`${name} ${world.nowMs}`);
    this.#timers = new SimTimers(world);
    const kv = withReplaced(withCommitTime(this.rowsRead.kv, this.#timers, settings.commitMs), () => this.replaced.kv);
    const disk = withReplaced<Disk>(this.disk, () => this.replaced.disk);
    const ports = { clock, disk, kv, telemetry, random, timers: this.#timers, peers: network.peers };
    const { registry = `http://${name}.test:5000`, address = `${name}.test:7000` } = settings;
    this.#settings = settings;
    const crashes = this.#crashes;
    this.#parts = await world.run(
      openParts(
        { ...parsed.config, isRescue: settings.isRescue === true },
        { registry, peer: address },
        {
          ...ports,
          keyFiles: this.keyFiles.port(),
          askRegistry: network.registries.ask,
          ...settings.ports,
          ...settings.portsOf?.(this, () => this.#crashes > crashes),
          scanner: settings.scanner,
          upstreams: Lazy.of(upstreams.portOf(name, () => this.#crashes > crashes)),
          exportTargets: Lazy.of(settings.exportTargets ?? target.portOf(name, () => this.#crashes > crashes)),
        },
        { blobInlineBytesMax: 0, ...settings.tunables },
      ),
    );
    this.#node = nodeOf(this.#parts);
  }

  /** Stops without a goodbye, because its connections break first. */
  async stop(): Promise<void> {
    this.#stopListening = undefined;
    this.#cluster.network.kill(this.name);
    await this.#cluster.world.run(this.node.stop());
    this.kv.reopen();
  }

  /** Stops while it can still say goodbye to its peers. */
  async shutDown(): Promise<void> {
    await this.#cluster.world.run(this.node.stop());
    this.#stopListening?.();
    this.#stopListening = undefined;
    this.kv.reopen();
  }

  /** Returns a copy of the store. */
  async backUp(): Promise<SimKv> {
    const copy = new SimKv();
    const writes: KvWrite[] = [];
    for await (const entry of everyRowOf(this.kv)) writes.push({ kind: "put", ...entry });
    await copy.commit(writes);
    return copy;
  }

  /** Replaces the store of a node that is not running. */
  putBack(kv: SimKv): void {
    this.kv = kv;
    this.rowsRead = new RowCounter(kv);
  }

  /** Starts the node on another store, after a shutdown if it runs. */
  async restartOn(kv: SimKv): Promise<void> {
    if (this.listening !== undefined) await this.shutDown();
    this.putBack(kv);
    await this.start();
  }

  /** Cuts the power. */
  async crash(): Promise<void> {
    await this.kill();
    this.disk.crash();
  }

  /** Kills the process. Its staging files keep what it has written. */
  async kill(): Promise<void> {
    this.#timers?.stop();
    this.#crashes += 1;
    this.#stopListening = undefined;
    this.#cluster.network.kill(this.name);
    // What the broken calls set off must not run beside the next process.
    await this.#cluster.world.runFor(1);
    this.kv.crash();
    this.disk.exit();
  }

  async run<Result>(request: (operations: Operations) => Promise<Result>): Promise<Result> {
    return await this.#cluster.world.run(request(this.node.operations));
  }

  async runFor(durationMs: number): Promise<void> {
    await this.#cluster.world.runFor(durationMs);
  }

  async upload(repo: string, blob: Buffer): Promise<void> {
    const request = { repo: parseRepositoryName(repo), digest: fixtureDigest(blob), body: once(blob), actor };
    await this.run(async ({ pushBlob }) => await pushBlob(request, SIGNAL));
  }

  async putManifest(repo: string, bytes: Buffer): Promise<Digest> {
    const name = { repo: parseRepositoryName(repo), reference: parseReference(digestOf(bytes)), tags: [] };
    const request = {
      ...name,
      bytes,
      contentType: undefined,
      precondition: { oneOf: undefined, noneOf: undefined },
      actor,
    };
    return (await this.run(async ({ pushManifest }) => await pushManifest.run(request, SIGNAL))).digest;
  }

  /** Pushes an image, and lets its manifest spread. */
  async push(repo: string, ...blobs: readonly Buffer[]): Promise<Digest> {
    for (const blob of blobs) await this.upload(repo, blob);
    const digest = await this.putManifest(repo, manifestOf(blobs));
    await this.#cluster.world.runFor(ROUND_TRIP_MS);
    return digest;
  }

  async deleteManifest(repo: string, digest: Digest): Promise<void> {
    const request = { repo: parseRepositoryName(repo), reference: parseReference(digest), actor };
    await this.run(async ({ deleteManifest }) => await deleteManifest(request));
  }

  async head(repo: string, blob: Buffer): Promise<unknown> {
    return await this.run(
      async ({ headBlob }) => await headBlob.run(parseRepositoryName(repo), fixtureDigest(blob), SIGNAL),
    );
  }

  async mount(repo: string, from: string, blob: Buffer): Promise<boolean> {
    const request = {
      repo: parseRepositoryName(repo),
      from: parseRepositoryName(from),
      digest: fixtureDigest(blob),
      actor,
    };
    return (await this.run(async ({ mountBlob }) => await mountBlob(request, SIGNAL))) !== undefined;
  }

  /** Pulls the blob or a part, and returns the ms that it took. Rejects when the bytes differ. */
  async pull(repo: string, blob: Buffer, span?: ByteSpan): Promise<number> {
    return await this.#cluster.world.run(this.pulling(repo, blob, span));
  }

  /** Like `pull`, but the caller lets the time pass. */
  async pulling(repo: string, blob: Buffer, span?: ByteSpan): Promise<number> {
    const startedMs = this.clock.monotonicMs();
    const opened = await this.node.operations.pullBlob.run(parseRepositoryName(repo), fixtureDigest(blob), SIGNAL, {
      isPartial: span !== undefined,
    });
    const expected = blob.subarray(span?.start, span?.end);
    let [receivedBytes, isEqual] = [0, true];
    for await (const chunk of opened.read(span ?? { start: 0, end: opened.size }, new AbortController().signal)) {
      isEqual &&= expected.subarray(receivedBytes, receivedBytes + chunk.length).equals(chunk);
      receivedBytes += chunk.length;
    }
    await opened.close();
    invariant(isEqual && receivedBytes === expected.length, "a pull returns the bytes of the blob");
    return this.clock.monotonicMs() - startedMs;
  }
}

function withReplaced<Port extends object>(port: Port, replaced: () => Partial<Port> | undefined): Port {
  return new Proxy(port, {
    get: (_, name): unknown => Reflect.get(replaced() ?? port, name) ?? Reflect.get(port, name),
  });
}

function withCommitTime(kv: Kv, timers: SimTimers, commitMs: number | undefined): Kv {
  if (commitMs === undefined) return kv;
  const commit: Kv["commit"] = async (writes) => {
    await timers.sleep(commitMs);
    await kv.commit(writes);
  };
  return { ...kv, commit };
}

export async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
