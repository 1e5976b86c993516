/** Functions for writing stories. Times are in ms since the safety phase began. Only the named faults happen. */
import { type NodeId, parseNodeId } from "../../shared/cluster/identity.ts";
import { parseRepositoryName, parseTag } from "../../shared/oci/reference.ts";
import type { Fault } from "../faults/faults.ts";
import { type Settings, WORK_KINDS, type WorkKind } from "../model/settings.ts";
import { planWork, type WorkStep } from "../model/work-plan.ts";
import type { RegionName } from "../network/regions.ts";
import { Prng } from "../prng.ts";
import type { Story } from "./story.ts";

export const N1 = parseNodeId("n1");
export const N2 = parseNodeId("n2");
export const N3 = parseNodeId("n3");
export const N4 = parseNodeId("n4");
export const N5 = parseNodeId("n5");
export const THREE: readonly NodeId[] = [N1, N2, N3];
export const FIVE: readonly NodeId[] = [N1, N2, N3, N4, N5];

/** Regions of the nodes when a story does not name any. The first five are far from each other. */
const REGIONS: readonly RegionName[] = ["eu-west", "us-east", "ap-south", "sa-east", "ap-northeast", "eu-central"];

const REPO = parseRepositoryName("shop/app1");

export type Telling = {
  /** How many nodes, or where each is. */
  readonly nodes?: number | readonly RegionName[];
  /** How far ahead the clock of each node is, in order. Clocks that are left out are right. */
  readonly aheadMs?: readonly number[];
  readonly forMs?: number;
  readonly faults?: readonly Fault[];
  /** Requests that the story is about. */
  readonly work?: readonly WorkStep[];
  /** Mean time between two requests of each of three further clients; 0 for no such clients. */
  readonly trafficMs?: number;
  /** Kinds of request that the three further clients make. */
  readonly traffic?: readonly WorkKind[];
  readonly settings?: Partial<Settings>;
};

/** Returns a story that runs on three nodes for 20 s, unless `telling` says otherwise. */
export function told(seed: number, telling: Telling): Story {
  const { nodes = 3, aheadMs = [], forMs = 20_000, faults = [], work = [], trafficMs = 400 } = telling;
  const regions = typeof nodes === "number" ? Array.from({ length: nodes }, (_, index) => regionOf(index)) : nodes;
  const settings: Settings = {
    places: regions.map((region, index) => ({
      name: parseNodeId(`n${index + 1}`),
      region,
      aheadMs: aheadMs[index] ?? 0,
    })),
    safetyMs: forMs,
    faults: [],
    faultEveryMs: 1_000,
    clients: trafficMs === 0 ? 0 : 3,
    thinkMs: trafficMs,
    loyalty: 0.7,
    work: telling.traffic ?? WORK_KINDS,
    repos: 1,
    tags: 3,
    images: 4,
    opLogOpsMax: 20_000,
    isChopped: false,
    isUpgraded: true,
    commitMsMax: 4,
    jitterMs: 2,
    ...telling.settings,
  };
  const prng = new Prng(seed);
  const traffic = planWork((name) => prng.branch(name), settings);
  const inOrder = faults.toSorted((left, right) => left.atMs - right.atMs);
  return { seed, settings, faults: inOrder, work: [...work, ...traffic] };
}

function regionOf(index: number): RegionName {
  return REGIONS[index % REGIONS.length] ?? "eu-west";
}

type Details = Partial<Pick<WorkStep, "client" | "number" | "ends" | "shows" | "skipsKnown">> & {
  readonly tag?: string;
};

/** Added to the image numbers of a story, so that the three further clients neither push nor delete its images. */
const APART = 100;

/**
 * Returns one request. Unless `details` says otherwise, it comes from a client that only asks this node, and concerns
 * the tag `told`, which the three further clients leave alone.
 */
export function ask(kind: WorkStep["kind"], atMs: number, node: NodeId, details: Details = {}): WorkStep {
  const { client = `teller at ${node}`, number = 1, tag = "told", skipsKnown = false, shows, ends } = details;
  return {
    client,
    atMs,
    kind,
    node,
    repo: REPO,
    tag: parseTag(tag),
    number: APART + number,
    skipsKnown,
    ...(ends === undefined ? {} : { ends }),
    ...(shows === undefined ? {} : { shows: APART + shows }),
  };
}

/** Pushes image `number` under the tag `told`, which must succeed. */
export function push(atMs: number, node: NodeId, number: number, details: Details = {}): WorkStep {
  return ask("push-image", atMs, node, { number, ends: "ok", ...details });
}

/** Reads the tag `told`, which must show image `number`. */
export function sees(atMs: number, node: NodeId, number: number, details: Details = {}): WorkStep {
  return ask("read-tag", atMs, node, { shows: number, ends: "ok", client: `reader at ${node}`, ...details });
}

/** Reads the tag `told`, which must not exist. */
export function misses(atMs: number, node: NodeId, details: Details = {}): WorkStep {
  return ask("read-tag", atMs, node, { ends: "MANIFEST_UNKNOWN", client: `reader at ${node}`, ...details });
}

/** Makes `count` items, the first at `fromMs` and each further one `everyMs` later. */
export function every<Item>(
  { fromMs, everyMs, count }: { readonly fromMs: number; readonly everyMs: number; readonly count: number },
  item: (atMs: number, index: number) => Item,
): readonly Item[] {
  return Array.from({ length: count }, (_, index) => item(fromMs + index * everyMs, index));
}
