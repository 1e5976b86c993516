/**
 * A simulated machine and the process on it: the unmodified `createNode` on simulated ports. The disk, the store and
 * the clock belong to the machine and outlive its processes. A process ends by an orderly stop, by an exit, or when the
 * machine loses its power.
 *
 * A dead process must do nothing more, not even finish what it was doing: its timers never fire, its links are closed,
 * and its calls to the store never settle.
 */

import { type Advertised, createNode, type Node } from "../../nodes/node.ts";
import type { Kv, KvWrite } from "../../nodes/ports/kv.ts";
import type { NodeInfo, NodeReport } from "../../nodes/ports/peers.ts";
import type { Random } from "../../nodes/ports/random.ts";
import type { Scanner } from "../../nodes/ports/scanner.ts";
import type { NodeId, Region } from "../../shared/cluster/identity.ts";
import { type NodeConfig, parseNodeConfig } from "../../shared/config/config.ts";
import type { Dot } from "../../shared/crdt/version-vector.ts";
import { InvariantError, invariant } from "../../shared/invariant.ts";
import { Lazy } from "../../shared/lazy.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import { blobInRow, blobRowOf, digestInRow, inlineRowOf, opsInRow, type Self, selfInRow } from "../model/oracle.ts";
import type { Probes } from "../model/probes.ts";
import type { Place, Settings } from "../model/settings.ts";
import type { SimNetwork } from "../network/sim-network.ts";
import { prefixOf, type SimBucket } from "../ports/sim-bucket.ts";
import { SimClock } from "../ports/sim-clock.ts";
import { type Corruption, type DiskImage, SimDisk } from "../ports/sim-disk.ts";
import { SimDiskCache } from "../ports/sim-disk-cache.ts";
import type { SimTarget } from "../ports/sim-export-targets.ts";
import { type KeysImage, SimKeyFiles } from "../ports/sim-key-files.ts";
import { SimTelemetry, type TelemetryWatch } from "../ports/sim-telemetry.ts";
import { SimTimers } from "../ports/sim-timers.ts";
import type { SimUpstreams } from "../ports/sim-upstreams.ts";
import type { World } from "../world.ts";
import type { Bounds } from "./bounds.ts";
import { BUILDS, type Build } from "./builds.ts";
import type { Footprint, Footprints } from "./footprint.ts";
import { hostKv } from "./host-kv.ts";
import { EMPTY_STORE, everyRowOf, type HostStore, journaledStore, plainStore, type StoreImage } from "./host-store.ts";
import { refusingEvicted } from "./refusing-evicted.ts";
import { chopped, type Lie, lying, tapped } from "./service-wrappers.ts";
import { diskError, mayFence, type StorageFault } from "./storage-fault.ts";
import { StoredOps } from "./stored-ops.ts";

/** Error of a call to a node whose process is gone. It is expected, and no finding. */
export class ProcessGoneError extends Error {
  override readonly name = "ProcessGoneError";
}

/** Unless the bucket `isShared`, the node knows only its own prefix. `name` is that of its `BucketClient`. */
type BucketAccess = {
  readonly bucket: SimBucket;
  readonly isShared: boolean;
  readonly hasDiskCache: boolean;
  readonly name?: string;
};

export type HostDeps = {
  readonly world: World;
  readonly upstreams?: SimUpstreams;
  readonly target?: SimTarget;
  /** Makes the scanner of a process, which only a node that is configured to scan uses. */
  readonly scannerOn?: (timers: SimTimers, node: NodeId) => Scanner;
  /** Returns `undefined` for a node that keeps its blobs on disk. */
  readonly bucketOf?: (node: NodeId) => BucketAccess | undefined;
  readonly network: Pick<SimNetwork, "peers" | "registries" | "listen" | "kill" | "silence" | "openBy">;
  readonly note: (subject: string, event: string) => void;
  readonly probes: Probes;
  readonly bounds: Pick<Bounds, "watching">;
  readonly footprints: Pick<Footprints, "running" | "stopped">;
  /** Called when an op has become durable on `holder`'s disk. */
  readonly onDurable: (op: Uint8Array, holder: NodeHost) => void;
  /** Called when `holder`'s own rows say that it holds more ops. */
  readonly onHeld: (holder: NodeHost) => void;
  readonly onStarted: (started: Started) => void;
  /** Called when a process has put acknowledged ops at risk, whether or not any is lost. */
  readonly onRisk: (what: string) => void;
  /** Called when `holder`'s store says that the blob is durable. `kept` is the digest of what its disk has for it. */
  readonly onNamed: (blob: Digest, kept: Digest | undefined, holder: NodeHost) => void;
  /** Called when `holder`'s store no longer lists the blob. */
  readonly onRemoved?: (blob: Digest, holder: NodeHost) => void;
  /** Called with each chunk of a blob that the node sends to a peer. */
  readonly onSent?: (chunk: Uint8Array, receiver: NodeInfo) => void;
  /** Called when `holder` begins to wait for its disk or its store: one step on the way to being durable. */
  readonly onStep?: ((holder: NodeHost, forMs: number) => void) | undefined;
  readonly onCounted?: TelemetryWatch["counted"];
  readonly settings: Pick<
    Settings,
    | "config"
    | "isJournaled"
    | "isUpgraded"
    | "opLogOpsMax"
    | "blobInlineBytesMax"
    | "auditPeriodMs"
    | "commitMsMax"
    | "isChopped"
  > &
    Partial<Pick<Settings, "places">>;
};

/** What a process says of itself when it begins to answer, and the boot counter that its disk holds then. */
export type Started = {
  readonly holder: NodeHost;
  readonly origin: string;
  readonly boot: number;
  readonly durableBoot: number;
};

/** Everything that a machine keeps, as of one moment. */
export type HostImage = {
  readonly store: StoreImage;
  readonly disk: DiskImage;
  readonly keys?: KeysImage;
  readonly isMarked?: boolean;
};

const EMPTY: HostImage = { store: EMPTY_STORE, disk: new Map() };

type Life = {
  readonly timers: SimTimers;
  readonly telemetry: SimTelemetry;
  readonly gone: PromiseWithResolvers<never>;
  node: Node | undefined;
  stopListening: () => void;
  isDead: boolean;
  /** Settles when the orderly stop that has begun is over. */
  stopping: Promise<void> | undefined;
  /** Whether the batch that is under way began while the disk was faulty. */
  hasFaultyBatch: boolean;
};

const STOP_GRACE_MS = 2_000;
/** Pause before a process that could not start is started again. */
const RESTART_MS = 500;
const FOR_SMALL_LAYERS = { deltaLayerBytesMin: 0, streamThreshold: { bytes: 1, delayMs: 0 }, pacedBytesMin: 64 };
/** With the usual minute, no image of a run would be old enough to wait for `repairAfter`. */
const FOR_SMALL_RUNS = { ...FOR_SMALL_LAYERS, recentWriteMs: 1_000 };
const DISK_MS_MAX = 2;
const JOURNAL_MS_MAX = 2;

export class NodeHost {
  readonly name: NodeId;
  readonly clock: SimClock;
  readonly keyFiles = new SimKeyFiles();
  readonly #deps: HostDeps;
  #config: NodeConfig;
  readonly #store: HostStore;
  /** Blobs that have rotted, and that the store has not named as durable since. */
  readonly #corrupt = new Set<Digest>();
  readonly #disk: SimDisk;
  /** What the data directory records of the bucket. */
  readonly #directory = { isMarked: false };
  #address: string;
  readonly #storedOps = new StoredOps();
  readonly #asked = new Set<Promise<unknown>>();
  /** How the node falsifies its answers to peers; `undefined` while it is honest. */
  lie: Lie | undefined;
  /** Version that the next start runs; `undefined` for the current one. */
  build: Build | undefined;
  /** Whether a copy of the machine runs beside it. The node is then right to fence itself. */
  isCopied = false;
  /** Number of operators who are sending the node away for good. */
  completedLeaves = 0;
  /** Resolves when the paused process goes on; `undefined` while none is paused. */
  #awake: PromiseWithResolvers<undefined> | undefined;
  #isGone = false;
  #storageFault: StorageFault | undefined;
  /** Number of ailments from which the machine has not recovered yet. */
  #unrecovered = 0;
  /** Whether an storageFault has given the process a reason to fence itself. */
  #mayBeFenced = false;
  #storageFaultCount = 0;
  #life: Life | undefined;
  #lives = 0;
  /** Version that the latest start ran; `undefined` for the current one. */
  #runs: Build | undefined;
  /** What the disk says of the node; `undefined` while it is empty. */
  #self: Self | undefined;
  #commits = 0;

  constructor(deps: HostDeps, place: Place, join: readonly string[], address = `${place.name}:7000`) {
    this.name = place.name;
    this.#deps = deps;
    this.#address = address;
    deps.network.registries.listen(this.#advertised().registry, () => (this.isPaused ? undefined : this.node));
    this.clock = new SimClock(deps.world, place.aheadMs);
    const prng = deps.world.prngFor(`disk of ${place.name}`);
    const pause = async (): Promise<void> => {
      await deps.world.delay(this.#step(DISK_MS_MAX * prng.fraction()));
      await this.#awake?.promise;
    };
    const journalPause = async (): Promise<void> =>
      await deps.world.delay(this.#step(JOURNAL_MS_MAX * prng.fraction()));
    this.#store =
      deps.settings.isJournaled === true
        ? journaledStore(deps.world.prngFor(`journal of ${place.name}`), journalPause)
        : plainStore();
    this.#disk = new SimDisk({
      prng: deps.world.prngFor(`platter of ${place.name}`),
      pause,
      isFull: () => this.#storageFault?.isFull === true,
      fault: (operation) => diskError(operation, this.#storageFault, prng),
    });
    const parsed = parseNodeConfig({
      node: place.name,
      region: place.region,
      join: [...join],
      labels: labelsOf(place, deps.settings.places ?? []),
      // So that leaves race with pushes, as they do when the grace is over.
      shutdownGrace: "0s",
      ...deps.settings.config,
    });
    if (parsed.kind === "invalid") throw new Error(JSON.stringify(parsed.problems));
    this.#config = parsed.config;
  }

  /** Empty without the label. */
  get zone(): string {
    return this.#config.labels.zone;
  }

  get region(): Region {
    return this.#config.region;
  }

  /** The node, while it answers clients. */
  get node(): Node | undefined {
    return this.#life?.stopping === undefined ? this.#life?.node : undefined;
  }

  /** Returns a row of the node's store, for a checker. */
  peek(key: Uint8Array): Uint8Array | undefined {
    return this.#store.peek(key);
  }

  /** Whether the machine is lost for good, with its disk. */
  get isGone(): boolean {
    return this.#isGone;
  }

  /** Restarts the node as the current version, unless it runs that already. */
  async upgrade(): Promise<void> {
    this.build = undefined;
    if (this.#runs !== undefined) this.kill("exit");
    await this.start();
  }

  get isPaused(): boolean {
    return this.#awake !== undefined;
  }

  get telemetry(): SimTelemetry | undefined {
    return this.#life?.telemetry;
  }

  /** The origin that its disk names. */
  get origin(): string {
    return this.#self?.origin ?? "";
  }

  /** Whether no batch is on its way to the store: what the node shows is then what it holds. */
  get isQuiet(): boolean {
    return this.#commits === 0;
  }

  /** Starts the process, when none is alive. */
  async start(): Promise<void> {
    if (this.#life !== undefined || this.#isGone) return;
    const { world, network, note, onSent } = this.#deps;
    const { opLogOpsMax, blobInlineBytesMax = 0, auditPeriodMs, isChopped, isUpgraded = false } = this.#deps.settings;
    this.#lives += 1;
    this.#commits = 0;
    this.#mayBeFenced = this.#storageFault !== undefined && mayFence(this.#storageFault);
    const life: Life = {
      timers: new SimTimers(world),
      telemetry: this.#newTelemetry(),
      gone: Promise.withResolvers<never>(),
      node: undefined,
      stopListening: () => undefined,
      isDead: false,
      stopping: undefined,
      hasFaultyBatch: false,
    };
    // Callers that wait for it get the rejection. When there are none, it must not count as unhandled.
    life.gone.promise.catch(() => undefined);
    this.#life = life;
    const ports = {
      clock: this.clock,
      timers: life.timers,
      random: world.prngFor(`${this.#address} life ${this.#lives}`),
      disk: this.#disk.ofProcess(),
      keyFiles: this.keyFiles.port(async () => await life.timers.sleep(this.#step(DISK_MS_MAX))),
      peers: network.peers,
      askRegistry: network.registries.ask,
      ...this.#remotePorts(life),
      telemetry: life.telemetry,
    };
    const { build } = this;
    const audit = auditPeriodMs === undefined ? {} : { auditPeriodMs };
    const tunables = {
      opLogOpsMax,
      isUpgraded,
      blobInlineBytesMax,
      ...FOR_SMALL_RUNS,
      ...audit,
      ...(build === undefined ? {} : BUILDS[build]),
    };
    const open = async (): Promise<Node> => {
      const kv = await this.#kvOf(life, ports.random.branch("store"));
      return await createNode(this.#config, this.#advertised(), { ...ports, kv }, tunables);
    };
    const node = await this.#openOn(life, open());
    if (node === undefined) return await this.start();
    if (this.build !== build) {
      // The version was changed while this process started.
      this.kill("exit");
      return await this.start();
    }
    life.node = node;
    this.#deps.onStarted({
      holder: this,
      origin: node.self.origin,
      boot: node.self.boot,
      durableBoot: this.#self?.boot ?? 0,
    });
    const honest = this.#deps.bounds.watching(tapped(refusingEvicted(node, this.#config), onSent), this.name);
    const service = this.#deps.probes.watching(
      lying(honest, () => this.lie),
      node,
    );
    life.stopListening = network.listen(node.self, isChopped ? chopped(service) : service);
    node.start();
    this.#runs = build;
    note(this.name, `started, boot ${node.self.boot} of ${node.self.origin}`);
  }

  #newTelemetry(): SimTelemetry {
    const { probes, onCounted } = this.#deps;
    return new SimTelemetry({
      logged: (event) => probes.logged(event),
      counted: (metric, labels) => {
        probes.counted(metric, labels);
        onCounted?.(metric, labels);
      },
    });
  }

  #remotePorts(life: Life) {
    const { upstreams, target } = this.#deps;
    const isDead = (): boolean => life.isDead;
    return {
      upstreams: upstreams && Lazy.of(upstreams.portOf(this.name, isDead)),
      exportTargets: target && Lazy.of(target.portOf(this.name, isDead)),
      scanner: this.#deps.scannerOn?.(life.timers, this.name),
      ...this.#bucketPorts(isDead),
    };
  }

  #bucketPorts(isDead: () => boolean) {
    const access = this.#deps.bucketOf?.(this.name);
    if (access === undefined) return {};
    const client = { prefix: prefixOf(this.name), name: access.name, directory: this.#directory, isDead };
    const { blobStore, ownPrefix, sharedBucket } = access.bucket.connect(client);
    const diskCache = access.hasDiskCache ? new SimDiskCache() : undefined;
    return { blobStore, diskCache, ownPrefix, sharedBucket: access.isShared ? sharedBucket : undefined };
  }

  #advertised(): Advertised {
    return { registry: `http://${this.name}:5000`, peer: this.#address };
  }

  /** Resolves to `undefined`, after a pause, when a faulty store has kept the process from starting. */
  async #openOn(life: Life, opening: Promise<Node>): Promise<Node | undefined> {
    const wasIll = this.watchStorageFaults();
    try {
      return await Promise.race([opening, life.gone.promise]);
    } catch (cause) {
      if (!wasIll() || life.isDead || cause instanceof InvariantError) throw cause;
      this.kill("exit");
      await this.#deps.world.delay(RESTART_MS);
      return undefined;
    }
  }

  /** Ends the process at once; with the power, what the disk had not synced is lost as well. */
  kill(how: "exit" | "power" | "silent power"): void {
    const life = this.#life;
    if (life === undefined) return;
    this.#deps.probes.crashed(this.name, this.#commits > 0);
    this.#deps.note(this.name, how === "exit" ? "exited" : `lost its ${how}`);
    this.#end(life, how === "exit" ? "exit" : "power");
    if (how === "silent power") this.#deps.network.silence(this.name);
    else this.#deps.network.kill(this.name);
    if (how === "exit") this.#disk.exit();
    else this.#disk.crash();
  }

  /** Whether the disk or the store is faulty, or was and the process has not recovered yet. */
  get hasStorageFault(): boolean {
    return this.#unrecovered > 0;
  }

  get hasHadStorageFault(): boolean {
    return this.#storageFaultCount > 0;
  }

  /** Returns a function that tells whether the machine has been ill at any time since this call. */
  watchStorageFaults(): () => boolean {
    const faultsBefore = this.#storageFaultCount - (this.hasStorageFault ? 1 : 0);
    return () => this.#storageFaultCount > faultsBefore;
  }

  /** Makes the disk or the store faulty until `recover`. */
  fallIll(storageFault: StorageFault): void {
    this.#storageFault = storageFault;
    this.#unrecovered += 1;
    this.#mayBeFenced ||= mayFence(storageFault);
    this.#storageFaultCount += 1;
  }

  /** Ends the fault of the disk, and restarts a process that has fenced itself over it, as a supervisor would. */
  async recover(): Promise<void> {
    const { world, settings } = this.#deps;
    const syncMs = this.#storageFault?.syncMs ?? 0;
    this.#storageFault = undefined;
    await world.delay(settings.commitMsMax + syncMs + 1);
    // A batch that met the fault may fail later still: its answer takes time, and the process may be suspended.
    while (this.#life?.hasFaultyBatch === true) await world.delay(1);
    const isFenced = this.node?.health().checks.some(({ name, isPassing }) => name === "writes" && !isPassing) === true;
    if (isFenced && this.#mayBeFenced) this.kill("exit");
    this.#unrecovered -= 1;
    await this.start();
  }

  /** Corrupts the blobs that `isCorrupt` selects. Returns how many. */
  rot(isCorrupt: (digest: Digest) => boolean, how: Corruption): number {
    const isToCorrupt = (digest: Digest): boolean => {
      const isSo = isCorrupt(digest);
      if (isSo) this.#corrupt.add(digest);
      return isSo;
    };
    return this.#disk.rot(isToCorrupt, how);
  }

  /** Whether the store lists the blob as durable and its bytes are intact. */
  holdsWhole(digest: Digest): boolean {
    return this.#store.peek(blobRowOf(digest)) !== undefined && this.#digestKept(digest) === digest;
  }

  /** Suspends the process until `resume`, while time goes on. */
  pause(): void {
    this.#awake ??= Promise.withResolvers<undefined>();
    this.#life?.timers.hold();
  }

  resume(): void {
    this.#awake?.resolve(undefined);
    this.#awake = undefined;
    this.#life?.timers.release();
  }

  /** The machine is lost, with all that it keeps. */
  die(): void {
    this.kill("power");
    this.retire();
  }

  /** Takes the machine away with its disk. Only allowed while no process runs. */
  retire(): void {
    this.putBack(undefined);
    this.#isGone = true;
  }

  /** Brings a machine that was gone back under its name, with a backup or with an empty disk. */
  rebuild(image: HostImage | undefined): void {
    this.putBack(image);
    this.#isGone = false;
  }

  get address(): string {
    return this.#address;
  }

  /** Changes the address at which peers reach the process, and the addresses that it joins, from its next start on. */
  move(address: string, join: readonly string[]): void {
    this.#config = { ...this.#config, join };
    this.#address = address;
  }

  /** Replaces keys of the configuration from the next start on. */
  configure(keys: Partial<NodeConfig>): void {
    this.#config = { ...this.#config, ...keys };
  }

  /** What a backup made now would hold. */
  image(): HostImage {
    const keys = this.keyFiles.image();
    return { store: this.#store.image(), disk: this.#disk.image(), keys, isMarked: this.#directory.isMarked };
  }

  /** Replaces everything on the machine by a backup, or by nothing. Only allowed while no process runs. */
  putBack(image: HostImage = EMPTY): void {
    invariant(this.#life === undefined, "a disk is replaced only while no process runs");
    this.#store.restore(image.store);
    this.#disk.restore(image.disk);
    this.keyFiles.restore(image.keys);
    this.#directory.isMarked = image.isMarked === true;
    this.#storedOps.reset(image.store.rows);
    this.#self = image.store.rows.map(({ key, value }) => selfInRow(key, value)).find((self) => self !== undefined);
  }

  /** Whether the machine holds the op although its version of the node could not apply it. */
  hasNotApplied(dot: Dot): boolean {
    return this.#storedOps.hasNotApplied(dot);
  }

  /** Whether the op is on this machine, or was superseded there. */
  holds(dot: Dot): boolean {
    return this.#storedOps.includes(dot);
  }

  /** Like `holdsBlob`, but not while the bytes are being removed. A journal can only be read by a running process. */
  keepsBlob(digest: Digest): boolean {
    return this.holdsWhole(digest) || (this.node === undefined && this.holdsBlob(digest));
  }

  holdsBlob(digest: Digest): boolean {
    return this.#digestKept(digest) !== undefined;
  }

  /**
   * Ends the process in good order, as production does: first the requests, then the peers, then the node.
   * @throws {ProcessGoneError} when it is killed meanwhile.
   */
  async stop(): Promise<void> {
    const life = this.#life;
    if (life?.node === undefined) return;
    life.stopping ??= this.#stop(life, life.node);
    await life.stopping;
  }

  async #stop(life: Life, node: Node): Promise<void> {
    await Promise.race([Promise.allSettled(this.#asked), this.#deps.world.delay(STOP_GRACE_MS)]);
    await this.#awake?.promise;
    if (life.isDead) throw new ProcessGoneError(`${this.name} is gone`);
    life.stopListening();
    await Promise.race([node.stop(), life.gone.promise]);
    this.#deps.note(this.name, "stopped");
    // A request that has outlasted the grace goes on until the process exits.
    if (this.#asked.size === 0) this.#deps.footprints.stopped(this.name, this.#footprintOf(life, node));
    this.#end(life, "exit");
    this.#disk.exit();
  }

  /**
   * Asks the node something as a client would.
   * @throws {ProcessGoneError} when its process is down, or ends before it answers.
   */
  async ask<T>(question: (node: Node) => Promise<T>): Promise<T> {
    await this.#awake?.promise;
    const life = this.#life;
    const node = this.node;
    if (life === undefined || node === undefined) throw new ProcessGoneError(`${this.name} is down`);
    const answer = Promise.race([question(node), life.gone.promise]);
    this.#asked.add(answer);
    try {
      return await answer;
    } finally {
      this.#asked.delete(answer);
    }
  }

  /**
   * Code of a dead process may run on from memory when its links break, but its answers reach no client.
   * @throws {ProcessGoneError} when the process of `node` has ended.
   */
  expectAlive(node: Node): void {
    if (this.#life?.node !== node) throw new ProcessGoneError(`${this.name} is gone`);
  }

  /** Has the process checked for what it keeps under way, among `peers` other machines. */
  weigh(peers: number): void {
    const life = this.#life;
    if (life?.node === undefined) return;
    const fetches = life.telemetry.read("meridian_blob_fetches_in_progress");
    const load = { peers, requests: this.#asked.size, fetches };
    this.#deps.footprints.running(this.name, this.#footprintOf(life, life.node), load);
  }

  /** Reports a step that takes `forMs`, and returns that. */
  #step(forMs: number): number {
    this.#deps.onStep?.(this, forMs);
    return forMs;
  }

  #footprintOf({ timers }: Life, { self }: Node): Footprint {
    return { timers: timers.pending, ...this.#deps.network.openBy(self) };
  }

  #end(life: Life, how: "exit" | "power"): void {
    life.isDead = true;
    this.resume();
    life.timers.stop();
    life.gone.reject(new ProcessGoneError(`${this.name} is gone`));
    this.#store.end(how);
    this.#life = undefined;
  }

  /**
   * Opens the store for a new process. When it resolves, the checkers know everything that is durable, even writes that
   * the last process did not live to report.
   */
  async #kvOf(life: Life, random: Random): Promise<Kv> {
    const { world, settings, probes } = this.#deps;
    const kv = await this.#store.open({
      random,
      telemetry: life.telemetry,
      onRecovered: (report) => {
        probes.recovered(report);
        // No fault of a run damages a journal: they only tear its last append.
        const damage = report.lost ?? report.journalDamage;
        if (damage !== undefined) this.#deps.onRisk(`${this.name} has damaged its journal: ${damage}`);
      },
      onDurable: (writes) => this.#tellHeld(writes),
    });
    if (this.#store.mayHoldMore) {
      for await (const { key, value } of everyRowOf(kv)) this.#tellHeld([{ kind: "put", key, value }]);
    }
    const deps = {
      kv,
      rows: () => this.#store.image().rows,
      prng: world.prngFor(`kv of ${this.name} life ${this.#lives}`),
      isDead: () => life.isDead,
      sleep: async (ms: number) => await life.timers.sleep(this.#step(ms)),
      commitMsMax: settings.commitMsMax,
      storageFault: () => this.#storageFault,
      commit: async (writes: readonly KvWrite[]) => await this.#commit(kv, writes),
      onWrongTry: () => this.#deps.onRisk(`${this.name} wrote again after a batch had failed`),
    };
    return hostKv(deps, (more) => {
      this.#commits += more;
      life.hasFaultyBatch = more === 1 && this.#storageFault !== undefined;
    });
  }

  async #commit(kv: Kv, writes: readonly KvWrite[]): Promise<void> {
    await kv.commit(writes);
    for (const write of writes) {
      const removed = write.kind === "delete" ? blobInRow(write.key) : undefined;
      if (removed !== undefined) this.#deps.onRemoved?.(removed, this);
      const blob = write.kind === "put" ? blobInRow(write.key) : undefined;
      // A blob may rot between its commit and this row. The node finds that out when it opens the blob.
      const isCorrupted = blob !== undefined && this.#corrupt.delete(blob);
      if (blob !== undefined && !isCorrupted) this.#deps.onNamed(blob, this.#digestKept(blob), this);
    }
  }

  /** Reports to the checkers which ops are durable in these rows, and whether the node holds more. */
  #tellHeld(writes: readonly KvWrite[]): void {
    const isMore = writes.filter((write) => this.#storedOps.note(write)).length > 0;
    for (const write of writes) {
      if (write.kind !== "put") continue;
      for (const op of opsInRow(write.key, write.value)) this.#deps.onDurable(op, this);
      this.#self = selfInRow(write.key, write.value) ?? this.#self;
    }
    if (isMore) this.#deps.onHeld(this);
  }

  /** Digest of the bytes that the machine has under a blob's name, in a row, a file or an object. */
  #digestKept(blob: Digest): Digest | undefined {
    const row = this.#store.peek(inlineRowOf(blob));
    if (row !== undefined) return digestInRow(blob, row);
    const bucket = this.#deps.bucketOf?.(this.name)?.bucket;
    return bucket === undefined ? this.#disk.digestKept(blob) : bucket.digestKept(prefixOf(this.name), blob);
  }
}

/** Returns what the node would report of itself to a peer. */
export async function reportOf(node: Node): Promise<NodeReport> {
  return await node.peerService(node.self).report(new AbortController().signal);
}

/** Zones make a difference from three nodes in a region on. The first two then share one. */
function labelsOf({ name, region }: Place, places: readonly Place[]): { readonly zone?: string } {
  const here = places.filter((place) => place.region === region).map((place) => place.name);
  return here.length < 3 ? {} : { zone: here.indexOf(name) < 2 ? "a" : "b" };
}
