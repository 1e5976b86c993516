/**
 * A cluster of real processes on this machine, in one or more regions, with a wide-area network between them that can
 * be cut, slowed and broken. `meridian lab` is built on it, and so are the end-to-end tests: `startLab`, do something,
 * `stop`; afterwards no process, port or file is left. All nodes share the machine, so other work on it can fail a
 * drill with time limits.
 */
import { existsSync, rmSync } from "node:fs";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";

import { invariant } from "../../shared/invariant.ts";
import { anyPorts, defaultPorts, type LabPorts } from "./free-ports.ts";
import { Front, type FrontStatus } from "./front/front.ts";
import type { Toxics } from "./link-direction.ts";
import { isMeshedWithin } from "./mesh.ts";
import { type LabAddress, type LineStatus, Network, type RoundTrips, WAN } from "./network.ts";
import { NodeProcess } from "./node-process.ts";
import { LAB_NODES_MAX, nodesCalled, pairsCalled, parseTopology, regionsOf } from "./topology.ts";

export const REGIONS_DEFAULT = ["eu", "us", "ap"] as const;
/** Kept data or a node's own configuration may keep nodes apart, so such a lab starts anyway after this long. */
const MESHED_WITHIN_MS = 10_000;
/** Nothing keeps the nodes of any other lab apart. This only ends a wait that would never end. */
const NEW_MESHED_WITHIN_MS = 120_000;
const CAUGHT_UP_WITHIN_MS = 20_000;
const LOOPBACK = "127.0.0.1";

export type LabOptions = {
  /** `eu` is one node, eu-1; `eu:3` is three. */
  readonly regions?: readonly string[];
  /** Round trips between regions; `none` is the bare loopback. */
  readonly latencies?: "wan" | "none" | RoundTrips;
  /** Kept when the lab stops. When left out, a temporary folder is made, and removed at the end. */
  readonly dataDirectory?: string;
  /** Ports are counted from here, and moved on when one is taken; 0, the default, takes any free ones. */
  readonly portBase?: number;
  /** Gives the clients of each region an address that follows the health checks. */
  readonly hasFront?: boolean;
  /** Further keys of each node's configuration. */
  readonly configuration?: Readonly<Record<string, unknown>>;
  /** Returns keys that differ by node. Called for one node after another, before any starts. */
  readonly configure?: (node: string, dataDirectory: string) => Promise<object>;
};

/** What the lab has done to a node. `down` includes starting, stopping and paused. */
export type NodeState = "up" | "down" | "destroyed";

export type LabNode = {
  readonly name: string;
  readonly region: string;
  /** host:port, like `peer` and `ops`. */
  readonly registry: string;
  readonly peer: string;
  readonly ops: string;
  /** Path of its log, one JSON object a line. */
  readonly log: string;
  /** `undefined` while the node does not run. */
  readonly pid: () => number | undefined;
  readonly state: () => NodeState;
  /** When it last began to answer, in ms since the epoch. */
  readonly startedAtMs: () => number;
  /** Kills the node and deletes its data directory. A restart brings it back empty. */
  readonly destroy: () => Promise<void>;
  /** SIGKILL. */
  readonly kill: () => Promise<void>;
  /** Stops the node in good order. */
  readonly stop: () => Promise<void>;
  /** Starts or restarts the node. Resolves to `undefined` when it is ready, or to the reason why it is not. */
  readonly restart: () => Promise<string | undefined>;
  /** SIGSTOP and SIGCONT: the machine hangs, and goes on. */
  readonly pause: () => void;
  readonly resume: () => void;
  readonly isPaused: () => boolean;
  /**
   * Makes the node find its disk full, also after a restart, until `free` or `destroy`. It uses no real space. A node
   * that is filled just after its first start has no disk reserve yet, and cannot restart before `free`.
   */
  readonly fill: () => Promise<void>;
  readonly free: () => Promise<void>;
  readonly isDiskFull: () => boolean;
};

/** New properties of a line. Those that are left out stay as they are. */
export type Slowness = {
  /** Replaces the usual round trip; half of it applies each way. */
  readonly roundTripMs?: number | undefined;
  /** Maximum deviation of the latency, each way. */
  readonly jitterMs?: number | undefined;
  readonly bytesPerSecond?: number | undefined;
};

/**
 * Resolves when every node reaches the others. With `dataDirectory` or `configure`, also if one runs but can't for now.
 * @throws when a node does not start, or new nodes do not meet; then the whole lab is stopped.
 */
export async function startLab(options: LabOptions = {}): Promise<Lab> {
  const topology = parseTopology(options.regions ?? REGIONS_DEFAULT);
  invariant(topology !== undefined, `a lab has 1 to ${LAB_NODES_MAX} nodes in distinct regions`);
  const { portBase = 0, hasFront = false } = options;
  const frontCount = hasFront ? regionsOf(topology).length : 0;
  const ports =
    portBase === 0 ? await anyPorts(topology.length) : await defaultPorts(portBase, topology.length, frontCount);
  const dataDirectory = await makeDataDirectory(options.dataDirectory);
  const addresses = topology.map((node, index): LabAddress => ({ ...node, peerPort: ports.peers[index] ?? 0 }));

  const roundTrips = roundTripsOf(options.latencies ?? "wan");
  const network = await Network.open(addresses, roundTrips);
  const nodes: LabNode[] = [];
  const lab = new Lab({
    nodes,
    network,
    roundTrips,
    ports,
    dataDirectory,
    isKept: options.dataDirectory !== undefined,
  });
  try {
    for (const [index, address] of addresses.entries()) {
      nodes.push(await createNode(address, index, { ports, network, dataDirectory, options }));
    }
    const problems = await Promise.all(nodes.map(async (node) => await node.restart()));
    if (options.dataDirectory === undefined && options.configure === undefined) {
      const isMeshed = await isMeshedWithin(nodes, NEW_MESHED_WITHIN_MS);
      if (!isMeshed) throw new Error(`the nodes had not reached each other after ${NEW_MESHED_WITHIN_MS / 1000} s`);
    } else if (problems.every((problem) => problem === undefined)) await isMeshedWithin(nodes, MESHED_WITHIN_MS);
    if (hasFront) {
      const front = await lab.openFront();
      await front.untilGreen(CAUGHT_UP_WITHIN_MS);
    }
    return lab;
  } catch (cause) {
    await lab.stop();
    throw cause;
  }
}

async function makeDataDirectory(given: string | undefined): Promise<string> {
  if (given === undefined) return await mkdtemp(join(tmpdir(), "meridian-lab-"));
  await mkdir(given, { recursive: true, mode: 0o700 });
  return resolve(given);
}

function roundTripsOf(latencies: "wan" | "none" | RoundTrips): RoundTrips {
  if (latencies === "wan") return WAN;
  return latencies === "none" ? {} : latencies;
}

type NodeContext = {
  readonly ports: LabPorts;
  readonly network: Network;
  readonly dataDirectory: string;
  readonly options: LabOptions;
};

async function createNode(address: LabAddress, index: number, context: NodeContext): Promise<LabNode> {
  const { name, region } = address;
  const { ports, network, dataDirectory, options } = context;
  const at = (list: readonly number[]): string => `${LOOPBACK}:${list[index] ?? 0}`;
  const [registry, peer, ops] = [at(ports.registries), at(ports.peers), at(ports.ops)];
  const files = {
    config: join(dataDirectory, `${name}.yaml`),
    log: join(dataDirectory, `${name}.log`),
    fullDiskMarker: join(dataDirectory, `${name}.full`),
  };
  const free = async (): Promise<void> => await rm(files.fullDiskMarker, { force: true });
  // A lab that is kept starts without the faults of the last one.
  await free();
  const config = {
    node: name,
    region,
    cluster: "lab",
    data: join(dataDirectory, name),
    listen: { registry, peer, ops },
    advertise: { peer },
    labControlPort: ports.control,
    // Nodes learn each other's real addresses, but must use the lines, which can be cut.
    join: network.linesFrom(name).map(({ address: line }) => line),
    routes: network.linesFrom(name).map(({ target, address: line }) => `${target}=${line}`),
    ...options.configuration,
    ...(await options.configure?.(name, dataDirectory)),
  };
  // JSON is YAML, and a lab needs no package to write it.
  await writeFile(files.config, `${JSON.stringify(config, undefined, 2)}\n`, { mode: 0o600 });

  const child = new NodeProcess(name, files, ops);
  let whenOff: NodeState = "down";
  return {
    name,
    region,
    registry,
    peer,
    ops,
    log: files.log,
    pid: () => child.pid,
    state: () => (child.shouldAnswer ? "up" : whenOff),
    startedAtMs: () => child.startedAtMs,
    destroy: async () => {
      await child.kill();
      whenOff = "destroyed";
      await rm(join(dataDirectory, name), { recursive: true, force: true });
      await free();
    },
    kill: async () => await child.kill(),
    stop: async () => await child.stop(),
    restart: async () => {
      await child.stop();
      whenOff = "down";
      return await child.start();
    },
    pause: () => child.pause(),
    resume: () => child.resume(),
    isPaused: () => child.isPaused,
    fill: async () => await writeFile(files.fullDiskMarker, "", { mode: 0o600 }),
    free,
    isDiskFull: () => existsSync(files.fullDiskMarker),
  };
}

type LabParts = {
  /** Filled while the lab is being built. */
  readonly nodes: readonly LabNode[];
  readonly network: Network;
  readonly roundTrips: RoundTrips;
  readonly ports: LabPorts;
  readonly dataDirectory: string;
  readonly isKept: boolean;
};

/**
 * A running lab. Its methods take names of nodes or of regions, and throw when there is no such node. With two names
 * they change both directions unless they say otherwise.
 */
export class Lab {
  readonly nodes: readonly LabNode[];
  /** The ports that the lab uses. */
  readonly ports: LabPorts;
  readonly dataDirectory: string;
  readonly #network: Network;
  readonly #roundTrips: RoundTrips;
  readonly #isKept: boolean;
  readonly #onExit = (): void => this.#abandon();
  #opening: Promise<Front> | undefined;
  #front: Front | undefined;
  #stopping: Promise<void> | undefined;

  constructor({ nodes, network, roundTrips, ports, dataDirectory, isKept }: LabParts) {
    this.nodes = nodes;
    this.ports = ports;
    this.dataDirectory = dataDirectory;
    this.#network = network;
    this.#roundTrips = roundTrips;
    this.#isKept = isKept;
    process.once("exit", this.#onExit);
  }

  /** Returns the node with this name, or the first of this region. */
  node(name: string): LabNode {
    return nodesCalled(name, this.nodes)[0];
  }

  /** Lets nothing pass, without telling either end. `oneWay` stops only what travels from the first to the second. */
  async cut(one: string, other: string, { oneWay = false }: { readonly oneWay?: boolean } = {}): Promise<void> {
    await this.poison(one, other, { timeout: true });
    if (!oneWay) await this.poison(other, one, { timeout: true });
  }

  /** Refuses new connections and resets open ones. */
  async refuse(one: string, other: string): Promise<void> {
    await this.#bothWays(one, other, (source, target) => this.#network.setMode(source, target, "refuse"));
  }

  /** Half-open: the far ends are gone, the near ends are not told, new connections are accepted and stay silent. */
  async silence(one: string, other: string): Promise<void> {
    await this.#bothWays(one, other, (source, target) => this.#network.setMode(source, target, "silent"));
  }

  /** Resets the open connections, once. */
  async reset(one: string, other: string): Promise<void> {
    await this.#bothWays(one, other, (source, target) => this.#network.reset(source, target));
  }

  async slow(one: string, other: string, slowness: Slowness): Promise<void> {
    await this.#bothWays(one, other, (source, target) => this.#network.poison(source, target, toxicsOf(slowness)));
  }

  /** Applies any toxic of `link-direction.ts`, in one direction. */
  async poison(source: string, target: string, toxics: Toxics): Promise<void> {
    for (const [from, to] of pairsCalled(source, target, this.nodes)) this.#network.poison(from, to, toxics);
    await Promise.resolve();
  }

  /** Restores the network as it was at the start, or only between two nodes. Killed nodes stay dead. */
  async heal(one?: string, other?: string): Promise<void> {
    if (one === undefined || other === undefined) this.#network.heal();
    else await this.#bothWays(one, other, (source, target) => this.#network.healBetween(source, target));
  }

  links(): readonly LineStatus[] {
    return this.#network.status();
  }

  /** Returns the bytes that the links have carried into a region from the others. */
  bytesInto(region: string): number {
    return this.#network.bytesInto(region);
  }

  /** Gives the clients of each region their address, unless they have one. */
  async openFront(): Promise<Front> {
    this.#opening ??= Front.open({ nodes: this.nodes, roundTrips: this.#roundTrips, ports: this.ports.fronts });
    this.#front = await this.#opening;
    return this.#front;
  }

  /** Returns none before `openFront`. */
  fronts(): readonly FrontStatus[] {
    return this.#front?.status() ?? [];
  }

  /** Whether every node runs, none hangs or is full, and no line is cut, silent or refusing. */
  isWhole(): boolean {
    return (
      this.#network.isWhole &&
      this.nodes.every(({ pid, isPaused, isDiskFull }) => pid() !== undefined && !isPaused() && !isDiskFull())
    );
  }

  /** Ends every node and frees everything. Further calls do nothing more. */
  async stop(): Promise<void> {
    this.#stopping ??= this.#stopAll();
    await this.#stopping;
  }

  async #stopAll(): Promise<void> {
    // A front that failed to open has closed itself.
    await (await this.#opening?.catch(() => undefined))?.close();
    // The network closes first, so that a node which stops does not wait for peers behind a cut line.
    await this.#network.close();
    await Promise.all(this.nodes.map(async (node) => await node.stop()));
    await this.ports.reservation.disposeAsync();
    if (!this.#isKept) await rm(this.dataDirectory, { recursive: true, force: true });
    process.removeListener("exit", this.#onExit);
  }

  /** Called when the process exits without `stop`: kills the nodes and leaves nothing behind either. */
  #abandon(): void {
    for (const { pid } of this.nodes) {
      const running = pid();
      if (running !== undefined) process.kill(running, "SIGKILL");
    }
    // A killed node may still be finishing its last system call, so the removal is retried.
    if (!this.#isKept) rmSync(this.dataDirectory, { recursive: true, force: true, maxRetries: 20, retryDelay: 20 });
  }

  async #bothWays(one: string, other: string, change: (source: string, target: string) => void): Promise<void> {
    for (const [source, target] of pairsCalled(one, other, this.nodes)) {
      change(source, target);
      change(target, source);
    }
    await Promise.resolve();
  }
}

function toxicsOf({ roundTripMs, jitterMs = 0, bytesPerSecond }: Slowness): Toxics {
  return {
    ...(roundTripMs === undefined ? {} : { latency: { latencyMs: roundTripMs / 2, jitterMs } }),
    ...(bytesPerSecond === undefined ? {} : { bandwidth: { bytesPerSecond } }),
  };
}
