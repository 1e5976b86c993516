/**
 * Measures how soon all nodes know an op. Complete nodes run in eight regions of the world, manifests are pushed in one
 * of them, and an op counts as known when the last node has it on disk. Also measures how often each node is sent an
 * op, and how much idle nodes send.
 *
 * The same cluster goes through two kinds of weather, because many nodes take long to meet. In fair weather nothing is
 * wrong. In foul weather every twentieth message is lost and sent again, and one node in ten has lost its power without
 * its peers being told: its streams stay open and silent.
 */
import type {
  PeerLink,
  PeerService,
  Peers,
  PublisherFrame,
  PullFrame,
  SubscriberFrame,
} from "../../nodes/ports/peers.ts";
import { type NodeId, parseNodeId } from "../../shared/cluster/identity.ts";
import { mapAsync } from "../../shared/collections/map-async.ts";
import { decodeOp, dotOf } from "../../shared/crdt/change.ts";
import { encodeVersionVector } from "../../shared/crdt/version-vector.ts";
import { unreachable } from "../../shared/invariant.ts";
import { OCI_IMAGE_INDEX } from "../../shared/oci/media-types.ts";
import { parseRepositoryName, parseTag } from "../../shared/oci/reference.ts";
import { type HostDeps, NodeHost } from "../host/node-host.ts";
import { Probes } from "../model/probes.ts";
import type { Place } from "../model/settings.ts";
import { latencyMsBetween, REGION_NAMES, type RegionName } from "../network/regions.ts";
import { SimNetwork } from "../network/sim-network.ts";
import { World } from "../world.ts";

export type SpreadOptions = {
  readonly seed: number;
  readonly nodes: number;
  /** Number of pushes in fair weather, and then in foul. */
  readonly fair: number;
  readonly faulty: number;
};

export type Spread = {
  /** For each push, the time until the last living node has its ops, in ms. */
  readonly knownMs: readonly number[];
  /** Mean number of times that a living node was sent an op. */
  readonly copies: number;
};

export type ColdStart = {
  /** From the start of the last node until all pass `/healthz/serving`. */
  readonly servingMs: number;
  /** Calls for a report until then, and the rows of lag in their answers. */
  readonly reports: number;
  readonly lagRows: number;
};

export type SpreadFigures = {
  readonly coldStart: ColdStart;
  readonly fair: Spread;
  readonly faulty: Spread;
  /** Bytes per second that a node sends on its streams of ops while nothing happens. */
  readonly idleBytesPerSecond: number;
  /** One-way latency from the region of the pushes to the farthest one, in ms. */
  readonly farthestMs: number;
};

const HOME: RegionName = "us-east";
const SEEDS = 3;
const JITTER_MS = 1;
const COMMIT_MS_MAX = 2;
/** Time between the starts of two nodes. */
const START_MS = 10;
const MEET_MS = 7_000;
const IDLE_MS = 5_000;
/**
 * Time between two pushes, which overlap as in practice. A hundred take ten seconds, too few to declare a node dead.
 */
const BETWEEN_PUSHES_MS = 100;
const PUSH_MS_MAX = 30_000;
const STEP_MS = 20;
const OPS_KEPT = 20_000;
const LOSS = 0.05;
const DEAD_SHARE = 0.1;
/** Bytes that HTTP/2 and gRPC put before a message, and those of a tag and a length inside it. */
const FRAME_BYTES = 9 + 5 + 2;
const NO_CONDITION = { oneOf: undefined, noneOf: undefined };

/** @throws when an op does not become known. */
export async function measureSpread(options: SpreadOptions): Promise<SpreadFigures> {
  return await new SpreadRun(options).play();
}

/** Starts new nodes that all name the same seeds. @throws when they do not all come to serve. */
export async function measureColdStart(seed: number, nodes: number): Promise<ColdStart> {
  return await new SpreadRun({ seed, nodes, fair: 0, faulty: 0 }).start();
}

/** The dots of the ops of a push, and when it began. */
type Push = { readonly ops: readonly string[]; readonly beganMs: number };

class SpreadRun {
  readonly #options: SpreadOptions;
  readonly #world: World;
  readonly #network: SimNetwork;
  readonly #tally = new Tally();
  readonly #hosts: readonly NodeHost[];
  readonly #places: readonly Place[];
  /** For each op, when it was on the disk of each node. */
  readonly #knownAt = new Map<string, Map<NodeId, number>>();

  constructor(options: SpreadOptions) {
    this.#options = options;
    const world = new World(options.seed);
    this.#world = world;
    this.#network = new SimNetwork(world);
    this.#places = Array.from({ length: options.nodes }, (_, index) => ({
      name: parseNodeId(`n${index + 1}`),
      region: REGION_NAMES[index % REGION_NAMES.length] ?? HOME,
      aheadMs: 0,
    }));
    const real = this.#network;
    const network: HostDeps["network"] = {
      listen: (self, service) => real.listen(self, service),
      kill: (node) => real.kill(node),
      silence: (node) => real.silence(node),
      openBy: (self) => real.openBy(self),
      registries: real.registries,
      peers: (self) => this.#tally.counted(real.peers(self)),
    };
    const deps = {
      world,
      network,
      note: () => undefined,
      probes: new Probes(),
      bounds: { watching: (service: PeerService): PeerService => service },
      footprints: { running: () => undefined, stopped: () => undefined },
      onRisk: () => undefined,
      onDurable: (op: Uint8Array, holder: NodeHost) => this.#durable(op, holder),
      onHeld: () => undefined,
      onStarted: () => undefined,
      onNamed: () => undefined,
      settings: { opLogOpsMax: OPS_KEPT, commitMsMax: COMMIT_MS_MAX, isChopped: false },
    };
    const join = this.#places.slice(0, SEEDS).map(({ name }) => `${name}:7000`);
    this.#hosts = this.#places.map((place) => new NodeHost(deps, place, join));
  }

  async start(): Promise<ColdStart> {
    this.#setLines(0);
    for (const host of this.#hosts) {
      await this.#world.run(host.start());
      await this.#world.runFor(START_MS);
    }
    let servingMs = 0;
    for (; !this.#hosts.every(({ node }) => node?.health().catchUp.isPassing === true); servingMs += STEP_MS) {
      if (servingMs > PUSH_MS_MAX) throw new Error("not all nodes serve");
      await this.#world.runFor(STEP_MS);
    }
    return { servingMs, reports: this.#tally.reports, lagRows: this.#tally.lagRows };
  }

  async play(): Promise<SpreadFigures> {
    const { fair, faulty } = this.#options;
    const coldStart = await this.start();
    await this.#world.runFor(Math.max(0, MEET_MS - coldStart.servingMs));
    const idleBytesPerSecond = await this.#idle();
    const inFair = await this.#spread(fair, "fair");
    this.#setLines(LOSS);
    // The nodes die right before the first push, so that no peer avoids them yet.
    if (faulty > 0) this.#killSome();
    const underFaults = await this.#spread(faulty, "foul");
    const distances = REGION_NAMES.map((region) => latencyMsBetween(HOME, region));
    return { coldStart, fair: inFair, faulty: underFaults, idleBytesPerSecond, farthestMs: Math.max(...distances) };
  }

  async #spread(count: number, weather: string): Promise<Spread> {
    this.#tally.clear();
    const pushes: Push[] = [];
    for (let push = 0; push < count; push += 1) {
      pushes.push(await this.#push(`${weather}-${push}`));
      await this.#world.runFor(BETWEEN_PUSHES_MS);
    }
    const knownMs: number[] = [];
    for (const push of pushes) knownMs.push(await this.#untilKnown(push));
    return { knownMs, copies: this.#tally.copies(this.#living - 1) };
  }

  get #living(): number {
    return this.#hosts.filter(({ node }) => node !== undefined).length;
  }

  #setLines(loss: number): void {
    for (const [index, left] of this.#places.entries()) {
      for (const right of this.#places.slice(index + 1)) {
        const latencyMs = latencyMsBetween(left.region, right.region);
        this.#network.set(left.name, right.name, { latencyMs, jitterMs: JITTER_MS, loss });
      }
    }
  }

  async #idle(): Promise<number> {
    this.#tally.clear();
    await this.#world.runFor(IDLE_MS);
    return (this.#tally.bytes * 1000) / IDLE_MS / this.#hosts.length;
  }

  /** Kills one node in ten, but not the one at which the pushes are made. */
  #killSome(): void {
    const prng = this.#world.prngFor("deaths");
    const left = this.#hosts.slice(1);
    for (let dead = 0; dead < DEAD_SHARE * this.#hosts.length; dead += 1) {
      left.splice(prng.integer(0, left.length - 1), 1)[0]?.kill("silent power");
    }
  }

  async #push(name: string): Promise<Push> {
    const world = this.#world;
    const [host] = this.#hosts;
    if (host === undefined) throw new Error("there is no node to push at");
    const before = new Set(this.#knownAt.keys());
    const beganMs = world.nowMs;
    const bytes = Buffer.from(
      JSON.stringify({ schemaVersion: 2, mediaType: OCI_IMAGE_INDEX, manifests: [], annotations: { push: name } }),
    );
    await world.run(
      host.ask(
        async ({ operations }) =>
          await operations.pushManifest.run(
            {
              repo: parseRepositoryName("shop/app"),
              reference: { kind: "tag", tag: parseTag(name) },
              tags: [],
              contentType: OCI_IMAGE_INDEX,
              bytes,
              precondition: NO_CONDITION,
              actor: "tester",
            },
            new AbortController().signal,
          ),
      ),
    );
    return { ops: [...this.#knownAt.keys()].filter((dot) => !before.has(dot)), beganMs };
  }

  /** Time from the push until the last living node has its ops, in ms. */
  async #untilKnown({ ops, beganMs }: Push): Promise<number> {
    const world = this.#world;
    const isKnown = (): boolean => ops.every((dot) => (this.#knownAt.get(dot)?.size ?? 0) >= this.#living);
    const givenUpMs = world.nowMs + PUSH_MS_MAX;
    while (!isKnown()) {
      if (world.nowMs > givenUpMs) throw new Error(`op ${ops.join(" and ")} is not known everywhere`);
      await world.runFor(STEP_MS);
    }
    return Math.max(...ops.flatMap((dot) => [...(this.#knownAt.get(dot)?.values() ?? [])])) - beganMs;
  }

  #durable(op: Uint8Array, holder: NodeHost): void {
    const { origin, seq } = dotOf(decodeOp(op));
    const dot = `${origin}:${seq}`;
    const holders = this.#knownAt.get(dot) ?? new Map<NodeId, number>();
    if (!holders.has(holder.name)) holders.set(holder.name, this.#world.nowMs);
    this.#knownAt.set(dot, holders);
    this.#tally.know(dot);
  }
}

/** Counts what all nodes together send over streams of ops and catch-up sessions, and the reports that they ask for. */
class Tally {
  bytes = 0;
  reports = 0;
  lagRows = 0;
  #received = 0;
  readonly #ops = new Set<string>();

  clear(): void {
    this.bytes = 0;
    this.#received = 0;
    this.#ops.clear();
  }

  know(dot: string): void {
    this.#ops.add(dot);
  }

  /** Mean number of times that each of `nodes` nodes was sent an op. */
  copies(nodes: number): number {
    return this.#received / Math.max(1, this.#ops.size) / nodes;
  }

  counted(peers: Peers): Peers {
    return {
      dial: (address) => {
        const link: PeerLink = peers.dial(address);
        return {
          ...link,
          report: async (...args) => {
            this.reports += 1;
            const report = await link.report(...args);
            this.lagRows += report.lag.length;
            return report;
          },
          replicate: (frames, signal) =>
            mapAsync(link.replicate(mapAsync(frames, this.#asked), signal), this.#published),
          pull: (have, signal) => {
            this.bytes += FRAME_BYTES + encodeVersionVector(have).length;
            return mapAsync(link.pull(have, signal), this.#pulled);
          },
        };
      },
    };
  }

  readonly #asked = (frame: SubscriberFrame): SubscriberFrame => {
    this.bytes += FRAME_BYTES + bytesAsked(frame);
    return frame;
  };

  readonly #published = (frame: PublisherFrame): PublisherFrame => {
    this.bytes += FRAME_BYTES + bytesPublished(frame);
    if (frame.kind === "ops") this.#received += frame.batch.ops.length;
    return frame;
  };

  readonly #pulled = (frame: PullFrame): PullFrame => {
    this.bytes += FRAME_BYTES + (frame.kind === "end" ? encodeVersionVector(frame.held).length : 0);
    if (frame.kind === "ops") this.#received += frame.batch.ops.length;
    if (frame.kind === "live") this.#received += frame.changes.length;
    return frame;
  };
}

/** Approximate size of a frame's message, as encoded by its `.proto` file. */
function bytesPublished(frame: PublisherFrame): number {
  switch (frame.kind) {
    case "ops":
      return frame.batch.ops.reduce((bytes, op) => bytes + op.length + 3, 40);
    case "heads":
      return encodeVersionVector(frame.held).length + 32;
    case "heartbeat":
      return (frame.hash === undefined ? 0 : frame.hash.length + 2) + (frame.closedAgoMs === undefined ? 0 : 3) + 9;
    case "lost":
      return frame.origin.length + 2;
    default:
      return unreachable(frame);
  }
}

function bytesAsked(frame: SubscriberFrame): number {
  switch (frame.kind) {
    case "ack":
      return encodeVersionVector(frame.held).length + 2;
    case "want":
      return frame.wanted.length * 24;
    case "credit":
      return 6;
    case "ask":
      return 0;
    default:
      return unreachable(frame);
  }
}
