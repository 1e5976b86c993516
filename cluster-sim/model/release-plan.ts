/** The lives of builds: each is pushed, and then perhaps promoted, cleaned up, restored or purged, all at any node. */
import { parseTag } from "../../shared/oci/reference.ts";
import type { Prng } from "../prng.ts";
import { type Image, nestedIndexOf } from "./images.ts";
import { RESTRICTED } from "./policies.ts";
import type { Settings } from "./settings.ts";
import type { BuildKind, WorkStep } from "./work-plan.ts";

const BUILDS_FROM = 200_000;
/** A build consists of images with consecutive numbers. Only their base layers are shared. */
const NUMBERS_PER_BUILD = 4;
const CLEAN_UPS = ["remove-root", "remove-child", "remove-nested", "remove-layer", "remove-all", "remove-all"] as const;

export function buildOf(number: number): Image {
  return nestedIndexOf(number, Number.MAX_SAFE_INTEGER);
}

export function planBuilds(prng: Prng, { buildMs, places, safetyMs }: Settings): readonly WorkStep[] {
  const steps: WorkStep[] = [];
  if (buildMs === undefined) return steps;
  // The second place is barred from the repository, and can only delete.
  const allowed: Settings["places"] = places.toSpliced(1, 1);
  for (let builtMs = 0, number = BUILDS_FROM; builtMs < safetyMs - buildMs; builtMs += buildMs) {
    number += NUMBERS_PER_BUILD;
    const add = (kind: BuildKind, afterMs: number, at = allowed): void => {
      const tag = parseTag(kind === "promote" || kind === "move-release" ? `v${number}` : `ci-${number}`);
      const where = { node: prng.pick(at).name, repo: RESTRICTED, tag, number, skipsKnown: prng.chance(0.5) };
      steps.push({ client: `job ${steps.length}`, atMs: builtMs + afterMs, kind, ...where });
    };
    const promotedMs = prng.integer(1_500, 3_000);
    const removedMs = promotedMs + prng.pick([-600, -30, -10, 10, 30, 600]);
    const cleanUp = prng.pick(CLEAN_UPS);
    const purge = cleanUp === "remove-root" || cleanUp === "remove-all" ? "purge" : "purge-trash";
    add("build", 0);
    add("retain", prng.integer(0, buildMs));
    if (prng.chance(0.5)) add("deploy", prng.integer(700, 1_500), places);
    if (prng.chance(0.6)) add("promote", promotedMs);
    if (prng.chance(0.2)) add("move-release", promotedMs + prng.integer(300, 2_000));
    if (prng.chance(0.8)) add(cleanUp, removedMs, places);
    if (prng.chance(0.4)) add("undelete", removedMs + prng.integer(100, 3_000));
    if (prng.chance(0.6)) add(purge, removedMs + prng.integer(50, 1_500), places);
  }
  return steps.filter(({ atMs }) => atMs < safetyMs);
}
