/** Draws the scenario `edges`. Few tags, so that pushes, rollbacks and deletes of one collide. */
import type { NodeId } from "../../shared/cluster/identity.ts";
import type { Prng } from "../prng.ts";
import { FORGETTING_MS } from "./forgotten-writes.ts";

const WRITES = ["push", "push", "push", "push-signed", "push-signed", "push-untagged"] as const;
const DELETES = ["delete-tag", "delete-image"] as const;
const EDITS = ["sign", "promote", "promote", "rollback", "rollback", ...DELETES] as const;
const READS = ["head", "pull", "pull-digest", "wait", "wait-digest", "sync"] as const;
/** `stale` cuts a node off, and later fails the edge over to it. `balance` sends each request to any node. */
const LINK_FAULTS = ["failover", "stale", "balance", "offline", "slow"] as const;
const FAULTS = [...LINK_FAULTS, "cut", "crash", "fill", "crash-edge", "fill-edge", "target-down"] as const;
/** A `forged` delta is damaged, and announced with the digest of the damaged bytes. `pruned` is about its base. */
const DELTA_FAULTS = ["damaged", "forged", "pruned"] as const;
/** Copying an image to five nodes takes most of the processor time of a run. */
const PUSH_EVERY_MS = 3_000;

export type HubWrite = (typeof WRITES)[number] | (typeof EDITS)[number];
export type DeltaFault = (typeof DELTA_FAULTS)[number] | "none";
export type EdgeFault = (typeof FAULTS)[number];

/** Each kind uses only some of the fields. */
export type EdgeStep = {
  readonly atMs: number;
  readonly kind: HubWrite | EdgeFault | (typeof READS)[number];
  readonly node: NodeId;
  readonly edge: number;
  readonly repo: string;
  readonly tag: string;
  readonly image: number;
  readonly forMs: number;
};

/** Keys of an edge's `follow`. */
export type EdgeFilter = { readonly tags?: "v*"; readonly newest?: number };

export type EdgePlan = {
  /** One for each edge. */
  readonly filters: readonly EdgeFilter[];
  readonly every: string;
  readonly stripsPrefix: boolean;
  /** Turns deltas on, and gives each image a gzip layer. Each delta meets one of these faults. */
  readonly deltaFaults?: readonly DeltaFault[] | undefined;
  /** Gates all images at the hub. One of its nodes or several have a scanner. */
  readonly gate?: { readonly scanners: readonly NodeId[]; readonly scanMs: number } | undefined;
  /** When the gate begins to block half of the images, and ends that, in turn. */
  readonly blockChangesMs?: readonly number[] | undefined;
  readonly steps: readonly EdgeStep[];
};

export function isFault(kind: EdgeStep["kind"]): kind is EdgeFault {
  return FAULTS.some((fault) => fault === kind);
}

export function planEdges(prng: Prng, nodes: readonly NodeId[], safetyMs: number, forgets: boolean): EdgePlan {
  const filters = [{}, prng.pick<EdgeFilter>([{ tags: "v*" }, { newest: 2 }, { tags: "v*", newest: 1 }])];
  const drawn = ["stale", "slow", ...FAULTS.filter(() => prng.chance(0.5))] as const;
  // A floor rises only while the hub is healthy.
  const faults = forgets ? [...drawn, ...drawn.map(() => "offline" as const)] : drawn;
  const edits = forgets ? [...EDITS, ...DELETES, ...DELETES] : EDITS;
  const firstImage = prng.integer(0, 59);
  const steps: EdgeStep[] = [];
  const pushes: Pick<EdgeStep, "repo" | "tag" | "image">[] = [];
  for (let atMs = 0; atMs < safetyMs; atMs += prng.integer(0, prng.chance(0.3) ? 50 : 1_400)) {
    const isDue = atMs >= pushes.length * PUSH_EVERY_MS;
    const kinds = isDue ? WRITES : prng.pick([edits, READS, faults]);
    const kind = prng.pick<EdgeStep["kind"]>(kinds);
    const tag = prng.pick(["v1", "v1", "v1", "v1", "v2", "v3", "latest"]);
    if (isDue) {
      pushes.push({ repo: prng.chance(0.9) ? "shop/app" : "shop/web", tag, image: firstImage + pushes.length });
    }
    const subject = prng.pick(pushes.slice(isDue || prng.chance(0.4) ? -1 : -5));
    const where = { node: prng.pick(nodes), edge: prng.integer(0, filters.length - 1) };
    const forMs = prng.integer(1_000, 6_000) + (forgets && kind === "offline" ? FORGETTING_MS : 0);
    steps.push({ atMs, kind, ...where, ...subject, ...(kind === "promote" ? { tag } : {}), forMs });
  }
  const plan = { filters, every: prng.pick(["5s", "30s"]), stripsPrefix: prng.chance(0.5) };
  const rollback = planQueuedRollback(prng.branch("queued rollback"), steps, nodes);
  return {
    ...plan,
    steps: [...steps, ...rollback].toSorted((left, right) => left.atMs - right.atMs),
    deltaFaults: ["none", ...DELTA_FAULTS.filter(() => prng.chance(0.5))],
    gate: planGate(prng.branch("security"), nodes),
    blockChangesMs: planBlockChanges(prng.branch("blocks"), safetyMs),
  };
}

/** Rolls a release back behind a cut, while its export is queued. Independent draws almost never come to that. */
function planQueuedRollback(prng: Prng, steps: readonly EdgeStep[], nodes: readonly NodeId[]): readonly EdgeStep[] {
  const [good, bad] = steps.filter(({ kind, repo }) => repo === "shop/app" && WRITES.some((one) => one === kind));
  if (good === undefined || bad === undefined || !prng.chance(0.5)) return [];
  const [tag, node, releasedMs] = ["live", prng.pick(nodes), bad.atMs + 1_000];
  const cutMs = releasedMs + prng.integer(100, 1_500);
  return [
    { ...good, kind: "promote", tag, atMs: good.atMs + 1_000 },
    { ...bad, kind: "target-down", atMs: releasedMs, forMs: prng.integer(2_000, 5_000) },
    { ...bad, kind: "promote", tag, atMs: releasedMs },
    { ...bad, kind: "cut", node, atMs: cutMs, forMs: prng.integer(8_000, 16_000) },
    { ...good, kind: "promote", tag, node, atMs: cutMs + prng.integer(1, 500) },
  ];
}

function planGate(prng: Prng, nodes: readonly NodeId[]): EdgePlan["gate"] {
  if (!prng.chance(0.3)) return undefined;
  return { scanners: [...new Set([prng.pick(nodes), prng.pick(nodes)])], scanMs: prng.pick([50, 500, 1_500]) };
}

function planBlockChanges(prng: Prng, safetyMs: number): readonly number[] {
  const times = Array.from({ length: prng.integer(0, 3) }, () => prng.integer(0, safetyMs));
  return times.toSorted((left, right) => left - right);
}
