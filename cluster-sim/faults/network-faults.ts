/**
 * Network faults other than cuts: `weather` makes a line slow, lossy, narrow or prone to deliver requests twice,
 * `stall` holds everything back and then delivers it at once, and `reset` breaks connections.
 */
import type { NodeId } from "../../shared/cluster/identity.ts";
import { unreachable } from "../../shared/invariant.ts";
import type { LineQuality } from "../network/sim-line.ts";
import type { SimNetwork } from "../network/sim-network.ts";
import type { Prng } from "../prng.ts";
import type { World } from "../world.ts";
import { bothWays, type Line, oneWay, type Span, shuffled } from "./lines.ts";

export type NetworkFault =
  | {
      readonly kind: "weather";
      readonly name: keyof typeof LINK_CONDITIONS;
      readonly atMs: number;
      readonly forMs: number;
      readonly lines: readonly Line[];
      readonly quality: Partial<LineQuality>;
    }
  | { readonly kind: "stall"; readonly atMs: number; readonly forMs: number; readonly lines: readonly Line[] }
  /** `isOneSided`: only the caller learns of it, as behind a firewall that has forgotten a connection. */
  | { readonly kind: "reset"; readonly atMs: number; readonly pair: Line; readonly isOneSided: boolean };

type NetworkFaultKind = NetworkFault["kind"];

/** Each kind changes one property of a line: all at once would be just one kind of bad line. */
const LINK_CONDITIONS = {
  far: [{ latencyMs: 900 }, { latencyMs: 300, jitterMs: 1_500 }],
  lossy: [{ loss: 0.02 }, { loss: 0.1 }, { loss: 0.3 }],
  narrow: [{ bytesPerSecond: 50_000 }, { bytesPerSecond: 4_000 }],
  gusty: [{ tailMs: 40 }, { tailMs: 400 }],
  echoing: [{ repeats: 0.2 }, { repeats: 1 }],
} as const satisfies Record<string, readonly Partial<LineQuality>[]>;

export const LINK_CONDITION_NAMES = [
  "far",
  "lossy",
  "narrow",
  "gusty",
  "echoing",
] as const satisfies readonly (keyof typeof LINK_CONDITIONS)[];
/** Maximum length of a stall: after a longer one the peer would give the connection up. */
const STALL_MS_MAX = 12_000;

export function drawNetworkFault(
  prng: Prng,
  kind: NetworkFaultKind,
  names: readonly NodeId[],
  span: Span,
): readonly NetworkFault[] {
  switch (kind) {
    case "weather": {
      const name = prng.pick(LINK_CONDITION_NAMES);
      return [{ kind, name, ...span, lines: drawLines(prng, names), quality: prng.pick([...LINK_CONDITIONS[name]]) }];
    }
    case "stall":
      return [{ kind, atMs: span.atMs, forMs: Math.min(span.forMs, STALL_MS_MAX), lines: drawLines(prng, names) }];
    case "reset": {
      const [source, target] = shuffled(prng, names);
      if (source === undefined || target === undefined) return [];
      return [{ kind, atMs: span.atMs, pair: [source, target], isOneSided: prng.chance(0.5) }];
    }
    default:
      return unreachable(kind);
  }
}

/** Draws one direction between two nodes, both directions, all lines of one node, or all lines there are. */
function drawLines(prng: Prng, names: readonly NodeId[]): readonly Line[] {
  const [first, second, ...others] = shuffled(prng, names);
  if (first === undefined || second === undefined) return [];
  switch (prng.integer(1, 4)) {
    case 1:
      return oneWay([first], [second]);
    case 2:
      return bothWays([first], [second]);
    case 3:
      return bothWays([first], [second, ...others]);
    default:
      return oneWay(names, names);
  }
}

export function tellNetworkFault(fault: NetworkFault): string {
  switch (fault.kind) {
    case "weather":
      return `${fault.name} ${told(fault.lines)} ${JSON.stringify(fault.quality)} for ${Math.round(fault.forMs)} ms`;
    case "stall":
      return `stall ${told(fault.lines)} for ${Math.round(fault.forMs)} ms`;
    case "reset":
      return `reset ${fault.pair.join("-")}${fault.isOneSided ? ", heard by who called alone" : ""}`;
    default:
      return unreachable(fault);
  }
}

function told(lines: readonly Line[]): string {
  return lines.map((line) => line.join(">")).join(" ");
}

export function strikeNetwork(fault: NetworkFault, network: SimNetwork, world: World): void {
  switch (fault.kind) {
    case "weather":
      for (const [source, target] of fault.lines) world.after(fault.forMs, network.lay(source, target, fault.quality));
      return;
    case "stall":
      for (const [source, target] of fault.lines) network.stall(source, target, fault.forMs);
      return;
    case "reset":
      network.reset(...fault.pair, fault.isOneSided);
      return;
    default:
      unreachable(fault);
  }
}
