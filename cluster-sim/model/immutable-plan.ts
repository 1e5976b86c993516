/** Draws the scenario `immutable`: jobs that release different builds under one tag, and faults aimed at their steps. */
import type { NodeId } from "../../shared/cluster/identity.ts";
import type { RegionName } from "../network/regions.ts";
import type { Prng } from "../prng.ts";

const CONTEST_EVERY_MS_MAX = 7_000;
/** About a round trip between regions, which is how long each step of a release takes. */
const STEP_MS_MAX = 200;
const STAGES = ["request", "manifest", "reservation", "reservation", "tag", "tag"] as const;
const FAULTS = [
  "partition",
  "partition",
  "split",
  "split",
  "split",
  "cut",
  "stop",
  "exit",
  "power",
  "region power",
  "pause",
  "slow disk",
  "clock",
  "clock",
] as const;
const HOUR_MS = 3_600_000;
/** From an offset that a node tolerates to one at which its peers would quarantine its writes. */
const SHIFTS_MS = [400, 4_000, 30_000, 2 * HOUR_MS].flatMap((shiftMs) => [shiftMs, -shiftMs]);
/** A rerun of the job, long after its tag may have expired and its delete be forgotten. */
const RERUN_MS_MAX = 30_000;

type Site = { readonly name: NodeId; readonly region: RegionName };

/**
 * A partition separates the region of `node` from all others, or `node` itself if there is one region. A split separates
 * the nodes of `side`, and a cut `node` from `other`.
 */
export type ImmutableFault = {
  readonly kind: (typeof FAULTS)[number];
  readonly node: NodeId;
  readonly other: NodeId;
  readonly side: readonly NodeId[];
  readonly forMs: number;
  /** By how much the fault `clock` sets the node's clock forward. */
  readonly shiftMs: number;
};

/** The pushes of a `contest` go to one tag. */
export type ImmutableStep = {
  readonly atMs: number;
  readonly kind: "push";
  readonly contest: number;
  readonly node: NodeId;
  readonly image: number;
  /** Whether the client first sends a HEAD, and is content if that finds its image. */
  readonly skipsKnown: boolean;
  /** A fault that begins `delayMs` after the push has got as far as `stage` at its node. */
  readonly aimed?: ImmutableFault & { readonly stage: Stage; readonly delayMs: number };
};

export type Stage = (typeof STAGES)[number];

export function planImmutable(prng: Prng, sites: readonly Site[], safetyMs: number): readonly ImmutableStep[] {
  const steps: ImmutableStep[] = [];
  for (let beginMs = 0; beginMs < safetyMs; beginMs += prng.integer(500, CONTEST_EVERY_MS_MAX)) {
    const contest = steps.length;
    let atMs = beginMs;
    for (let pushes = prng.integer(2, 5); pushes > 0; pushes -= 1) {
      const site = prng.pick(sites);
      const fault = drawFault(prng, prng.chance(0.6) ? site : prng.pick(sites), sites);
      const aimed = { ...fault, stage: prng.pick(STAGES), delayMs: prng.pick([0, prng.integer(0, STEP_MS_MAX)]) };
      const client = { node: site.name, image: prng.integer(0, 2), skipsKnown: prng.chance(0.3) };
      const push = { kind: "push", atMs, contest, ...client } as const;
      steps.push(prng.chance(0.5) ? { ...push, aimed } : push);
      atMs += prng.integer(0, prng.pick([50, 50, 1_000, 1_000, 5_000, 5_000, RERUN_MS_MAX]));
    }
  }
  return steps.toSorted((left, right) => left.atMs - right.atMs);
}

function drawFault(prng: Prng, { name, region }: Site, sites: readonly Site[]): ImmutableFault {
  const kind = prng.pick(FAULTS);
  const far = sites.filter((site) => site.region !== region);
  return {
    kind,
    node: name,
    other: prng.pick(far.length > 0 ? far : sites.filter((site) => site.name !== name)).name,
    side: kind === "split" ? sites.filter(() => prng.chance(0.5)).map((site) => site.name) : [],
    forMs: prng.pick(kind === "partition" || kind === "split" ? [1_500, 8_000, 12_000] : [300, 1_500, 5_000]),
    shiftMs: prng.pick(SHIFTS_MS),
  };
}
