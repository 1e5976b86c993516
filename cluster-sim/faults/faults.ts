/**
 * Faults of a run. They are drawn before it begins and kept as data, so that a failing run can be read, and made
 * smaller by leaving faults out.
 *
 * Lines are directed. Faults may overlap, so each line counts the cuts on it and works again when the last one is
 * lifted.
 */
import type { NodeId } from "../../shared/cluster/identity.ts";
import { unreachable } from "../../shared/invariant.ts";
import type { Build } from "../host/builds.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { Lie } from "../host/service-wrappers.ts";
import { FORGETTING_MS } from "../model/forgotten-writes.ts";
import type { Probes } from "../model/probes.ts";
import { type FaultKind, MEMBER_FAULT_KINDS, PROCESS_FAULT_KINDS, type Settings } from "../model/settings.ts";
import { PLANES, type Plane } from "../network/sim-link.ts";
import type { SimNetwork } from "../network/sim-network.ts";
import type { Prng } from "../prng.ts";
import type { World } from "../world.ts";
import { CUT_SHAPES, type Cut, drawCut, tellCut } from "./cuts.ts";
import {
  type DiskFault,
  drawDiskFault,
  drawLateStore,
  STORAGE_FAULT_NAMES,
  strikeDisk,
  tellDiskFault,
} from "./disk-faults.ts";
import { bothWays, type Line, type Span, shuffled } from "./lines.ts";
import {
  drawMemberFault,
  isMemberFault,
  isMemberFaultKind,
  type MemberFault,
  MemberFaults,
  type MemberFaultsDeps,
  tellMemberFault,
} from "./member-faults.ts";
import {
  drawNetworkFault,
  LINK_CONDITION_NAMES,
  type NetworkFault,
  strikeNetwork,
  tellNetworkFault,
} from "./network-faults.ts";
import {
  drawProcessFault,
  isProcessFault,
  isProcessFaultKind,
  type ProcessFault,
  ProcessFaults,
  type ProcessFaultsDeps,
  tellProcessFault,
  withQuietTimes,
} from "./process-faults.ts";

export type Fault =
  | Cut
  | DiskFault
  | MemberFault
  | NetworkFault
  | {
      readonly kind: "slow";
      readonly atMs: number;
      readonly forMs: number;
      readonly pair: Line;
      readonly latencyMs: number;
      readonly jitterMs: number;
    }
  | {
      readonly kind: "crash" | "exit" | "stop";
      /** Only for a crash, which is a loss of power: peers are not told that their connections are gone. */
      readonly isSilent?: boolean;
      readonly atMs: number;
      /** Time until the process is started again. */
      readonly forMs: number;
      readonly node: NodeId;
    }
  /** The node is restarted as another version, and `forMs` later as the current one. */
  | {
      readonly kind: "version";
      readonly atMs: number;
      readonly forMs: number;
      readonly node: NodeId;
      readonly build: Build;
    }
  | { readonly kind: "clock"; readonly atMs: number; readonly node: NodeId; readonly byMs: number }
  /** The node sends its peers something other than what it holds. */
  | { readonly kind: "lie"; readonly atMs: number; readonly forMs: number; readonly node: NodeId; readonly lie: Lie }
  | ProcessFault;

/** No fault begins before the nodes have met once. */
const BEGIN_MS = 2_000;
const LENGTHS_MS = [300, 2_000, 8_000, 20_000, 45_000];
/** A floor rises only while all members answer. */
const LENGTHS_WITH_FLOORS_MS = [300, 1_000, 2_000, 4_000, 8_000];
/** Longer than a core may take to agree. The run heals the cut when it has. */
const OUTSIDE_MS_MAX = 60_000;
/** Time from the end of one version to the start of the other. */
const UPGRADE_MS = 100;
/** Without `stricter` and `stumbling`, which fail only at a tag that no drawn request names. */
const DRAWN_BUILDS: readonly Build[] = ["older", "older", "newer", "newest"];
/** Maximum downtimes to choose from. They are short, because a process that is down meets no other fault. */
const DOWN_MS = [50, 700, 4_000, 15_000] as const;

/**
 * Draws the faults of a run, in the order in which they begin. Each is over when the safety phase ends, but for the cut
 * around an outsider.
 */
export function planFaults(
  prng: Prng,
  { places, faults, outsider, faultEveryMs, safetyMs, forgetDeletesAfter }: Settings,
): readonly Fault[] {
  const plan: Fault[] = [];
  if (faults.length === 0) return plan;
  const names = places.map(({ name }) => name);
  const lengthsMs = forgetDeletesAfter === undefined ? LENGTHS_MS : LENGTHS_WITH_FLOORS_MS;
  for (let atMs = BEGIN_MS; atMs < safetyMs; atMs += 2 * faultEveryMs * prng.fraction()) {
    const forMs = Math.min(prng.pick(lengthsMs) * (0.5 + prng.fraction()), safetyMs - atMs);
    const kind = prng.pick(faults);
    if (kind === "evict in cut" && atMs + FORGETTING_MS + forMs > safetyMs) continue;
    plan.push(...drawFault(prng, kind, names, { atMs, forMs }));
  }
  if (outsider !== undefined) {
    const span = { atMs: safetyMs * (1 - prng.fraction() / 4), forMs: safetyMs + OUTSIDE_MS_MAX };
    plan.push({ kind: "cut", shape: "isolated", ...span, lines: bothWays([outsider], names) });
  }
  return withQuietTimes(plan, safetyMs);
}

function drawFault(prng: Prng, kind: FaultKind, names: readonly NodeId[], span: Span): readonly Fault[] {
  if (isProcessFaultKind(kind)) return [drawProcessFault(prng, kind, names, span)];
  if (isMemberFaultKind(kind)) return [drawMemberFault(prng, kind, names, span)];
  switch (kind) {
    case "cut":
      return drawCut(prng, names, span);
    case "restart in cut":
      return drawRestartInCut(prng, names, span);
    case "evict in cut":
      return drawEvictionInCut(prng, names, span);
    case "slow": {
      const [source, target] = shuffled(prng, names);
      if (source === undefined || target === undefined) return [];
      const latencyMs = prng.pick([50, 300, 900]);
      return [{ kind, ...span, pair: [source, target], latencyMs, jitterMs: prng.pick([0, 200, 1_500]) }];
    }
    case "crash":
    case "exit":
    case "stop":
      return [
        {
          kind,
          ...span,
          forMs: Math.min(span.forMs, prng.pick(DOWN_MS)),
          node: prng.pick(names),
          ...(kind === "crash" ? { isSilent: prng.chance(0.5) } : {}),
        },
      ];
    case "clock":
      return [
        { kind, atMs: span.atMs, node: prng.pick(names), byMs: prng.pick([-60_000, -700, -200, 200, 700, 60_000]) },
      ];
    case "version":
      return [{ kind, ...span, node: prng.pick(names), build: prng.branch(`build ${span.atMs}`).pick(DRAWN_BUILDS) }];
    case "twist":
      return [{ kind: "lie", ...span, node: prng.pick(names), lie: "ops" }];
    case "ailment":
    case "rot":
      return [drawDiskFault(prng, kind, prng.pick(names), span)];
    case "late store":
      return [drawLateStore(prng, prng.pick(names), span)];
    case "weather":
    case "stall":
    case "reset":
      return drawNetworkFault(prng, kind, names, span);
    case "lie":
      return [{ kind, ...span, node: prng.pick(names), lie: prng.pick(["ops", "bytes", "short"]) }];
    default:
      return unreachable(kind);
  }
}

/** A cut, and a node at one of its lines that goes down and comes back while the cut lasts. */
function drawRestartInCut(prng: Prng, names: readonly NodeId[], span: Span): readonly Fault[] {
  const cuts = drawCut(prng, names, span);
  const [cut] = cuts;
  if (cut === undefined || cut.lines.length === 0) return cuts;
  const inside = { atMs: cut.atMs + (prng.fraction() * cut.forMs) / 4, forMs: cut.forMs / 4 };
  return [...cuts, ...drawFault(prng, prng.pick(["crash", "exit", "stop"]), prng.pick(cut.lines), inside)];
}

/** A node is cut off and evicted, so that the others go on without it. Its clients stay. */
function drawEvictionInCut(prng: Prng, names: readonly NodeId[], { atMs, forMs }: Span): readonly Fault[] {
  const cut = { atMs, forMs: FORGETTING_MS + forMs };
  // It is admitted again before or after the cut has healed.
  const eviction = drawMemberFault(prng, "evict", names, { atMs, forMs: cut.forMs + prng.integer(-1_500, 1_500) });
  return [{ kind: "cut", shape: "isolated", ...cut, lines: bothWays([eviction.node], names) }, eviction];
}

export function tellFault(fault: Fault): string {
  if (isProcessFault(fault)) return tellProcessFault(fault);
  if (isMemberFault(fault)) return tellMemberFault(fault);
  switch (fault.kind) {
    case "cut":
      return tellCut(fault);
    case "ailment":
    case "rot":
      return tellDiskFault(fault);
    case "weather":
    case "stall":
    case "reset":
      return tellNetworkFault(fault);
    case "slow":
      return `slow ${fault.pair.join("-")} ${fault.latencyMs}+${fault.jitterMs} ms for ${ms(fault.forMs)}`;
    case "crash":
    case "exit":
    case "stop":
      return `${fault.kind} ${fault.node} for ${ms(fault.forMs)}`;
    case "lie":
      return `${fault.node} lies about ${fault.lie} for ${ms(fault.forMs)}`;
    case "version":
      return `${fault.node} runs the ${fault.build} version for ${ms(fault.forMs)}`;
    case "clock":
      return `clock of ${fault.node} by ${fault.byMs} ms`;
    default:
      return unreachable(fault);
  }
}

/** Names of all faults that the swarm can draw, as `shapeOf` gives them. */
export const FAULT_SHAPES: readonly string[] = [
  ...CUT_SHAPES.map((shape) => `cut ${shape}`),
  ...LINK_CONDITION_NAMES.map((name) => `weather ${name}`),
  ...STORAGE_FAULT_NAMES.map((name) => `disk ${name}`),
  ...PROCESS_FAULT_KINDS,
  ...MEMBER_FAULT_KINDS,
  "slow",
  "stall",
  "reset",
  "reset, heard by one",
  "rot",
  "crash",
  "crash, silent",
  "exit",
  "stop",
  "clock",
  "lie bytes",
  "lie short",
  "lie ops",
  ...new Set(DRAWN_BUILDS.map((build) => `version ${build}`)),
];

/** The kind of a fault, and its shape where it has one. */
function shapeOf(fault: Fault): string {
  switch (fault.kind) {
    case "cut":
      return `cut ${fault.shape}`;
    case "weather":
      return `weather ${fault.name}`;
    case "ailment":
      return `disk ${fault.name}`;
    case "lie":
      return `lie ${fault.lie}`;
    case "version":
      return `version ${fault.build}`;
    case "reset":
      return fault.isOneSided ? "reset, heard by one" : "reset";
    case "crash":
      return fault.isSilent === true ? "crash, silent" : "crash";
    default:
      return fault.kind;
  }
}

function ms(duration: number): string {
  return `${Math.round(duration)} ms`;
}

export type FaultsDeps = Omit<ProcessFaultsDeps & MemberFaultsDeps, "cutOff"> & {
  readonly world: World;
  readonly network: SimNetwork;
  readonly hosts: ReadonlyMap<NodeId, NodeHost>;
  readonly note: (subject: string, event: string) => void;
  readonly probes: Probes;
  /** Restores the line between two nodes to its state without faults. */
  readonly repair: (pair: Line) => void;
  /** Called when a process could not be started or stopped. */
  readonly onFailure: (what: string, cause: unknown) => void;
};

export class Faults {
  readonly #deps: FaultsDeps;
  readonly #cuts = new Map<string, number>();
  /** Hosts that are being started after a fault of this file. The next crash need not wait until they are ready. */
  readonly #starting = new Set<NodeHost>();
  readonly #processes: ProcessFaults;
  readonly #members: MemberFaults;

  constructor(deps: FaultsDeps) {
    this.#deps = deps;
    this.#members = new MemberFaults(deps);
    this.#processes = new ProcessFaults({ ...deps, cutOff: (node, more) => this.#cutOff(node, more) });
  }

  /** Schedules every fault of the plan. */
  begin(plan: readonly Fault[]): void {
    for (const fault of plan) {
      if (isProcessFault(fault)) this.#processes.prepare(fault);
      this.#deps.world.after(fault.atMs, () => {
        this.#deps.note("fault", tellFault(fault));
        this.#deps.probes.struck(shapeOf(fault));
        this.#strike(fault);
      });
    }
  }

  /** Resolves when every node that a fault made leave, move or be evicted is back, unless it has left for good. */
  async ended(): Promise<void> {
    await this.#members.ended();
  }

  #strike(fault: Fault): void {
    if (isProcessFault(fault)) return this.#processes.strike(fault);
    if (isMemberFault(fault)) return this.#members.strike(fault);
    const { world, network } = this.#deps;
    switch (fault.kind) {
      case "cut":
        for (const line of fault.lines) this.#count(line, fault.planes, 1);
        world.after(fault.forMs, () => {
          for (const line of fault.lines) this.#count(line, fault.planes, -1);
        });
        return;
      case "ailment":
      case "rot":
        strikeDisk(fault, this.#deps);
        return;
      case "weather":
      case "stall":
      case "reset":
        strikeNetwork(fault, network, world);
        return;
      case "slow":
        network.set(...fault.pair, { latencyMs: fault.latencyMs, jitterMs: fault.jitterMs });
        world.after(fault.forMs, () => this.#deps.repair(fault.pair));
        return;
      case "crash":
      case "exit":
      case "stop":
        this.#takeDown(fault);
        return;
      case "lie":
        this.#tellLies(fault);
        return;
      case "version":
        this.#changeVersion(fault);
        return;
      case "clock":
        this.#deps.hosts.get(fault.node)?.clock.shift(fault.byMs);
        return;
      default:
        unreachable(fault);
    }
  }

  #takeDown({ kind, node, forMs, isSilent }: Fault & { readonly kind: "crash" | "exit" | "stop" }): void {
    const { world, hosts, onFailure } = this.#deps;
    const host = hosts.get(node);
    if (host === undefined) return;
    const isStruckAtStart = kind !== "stop" && this.#starting.has(host);
    if (host.node === undefined && !isStruckAtStart) return;
    const startAgain = (): void => {
      this.#start(host).catch((cause: unknown) => onFailure(`${node} could not start`, cause));
    };
    if (kind === "stop") {
      const stopped = host.stop().then(() => world.after(forMs, startAgain));
      stopped.catch((cause: unknown) => onFailure(`${node} could not stop`, cause));
      return;
    }
    if (kind === "exit") host.kill("exit");
    else host.kill(isSilent === true ? "silent power" : "power");
    world.after(forMs, startAgain);
  }

  async #start(host: NodeHost): Promise<void> {
    this.#starting.add(host);
    try {
      await host.start();
    } finally {
      this.#starting.delete(host);
    }
  }

  #changeVersion({ node, build, forMs }: Fault & { readonly kind: "version" }): void {
    const { world, hosts } = this.#deps;
    const host = hosts.get(node);
    const startAs = (next: Build | undefined): void => {
      if (host === undefined || host.isGone) return;
      host.build = next;
      this.#takeDown({ kind: "exit", atMs: world.nowMs, forMs: UPGRADE_MS, node });
    };
    startAs(build);
    world.after(forMs, () => startAs(undefined));
  }

  #tellLies({ node, lie, forMs }: Fault & { readonly kind: "lie" }): void {
    const host = this.#deps.hosts.get(node);
    if (host === undefined) return;
    host.lie = lie;
    this.#deps.world.after(forMs, () => {
      host.lie = undefined;
    });
  }

  #cutOff(node: NodeId, more: 1 | -1): void {
    const others = [...this.#deps.hosts.keys()].filter((other) => other !== node);
    for (const line of bothWays([node], others)) this.#count(line, undefined, more);
  }

  #count([source, target]: Line, planes: readonly Plane[] | undefined, more: 1 | -1): void {
    const { network } = this.#deps;
    for (const plane of planes ?? PLANES) {
      const name = `${source} ${target} ${plane}`;
      const before = this.#cuts.get(name) ?? 0;
      this.#cuts.set(name, before + more);
      if (before === 0) network.cutOneWay(source, target, [plane]);
      else if (before + more === 0) network.healOneWay(source, target, [plane]);
    }
  }
}
