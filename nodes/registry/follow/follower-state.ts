/**
 * Decides how a followed repository is compared with its upstream, and when it is pruned, which deletes images. Pruning
 * waits for tagged images: a release must stay until its successor has arrived. `Scope` is what a prune works on.
 */
import { unreachable } from "../../../shared/invariant.ts";
import type { Problem } from "./problems.ts";
import type { Assignment, WantedImage } from "./wanted-image.ts";

/** An event is followed by two comparisons: behind a load balancer, the first may reach a node without the change. */
const COMPARISONS_PER_EVENT = 2;

export type FollowerState<Scope> = {
  /** Comparisons that are still owed to the upstream's last event. */
  readonly rechecksLeft: number;
  /** Whether a gate has just blocked one of the `newest` tags, so that an older one must take its place. */
  readonly needsSubstitute: boolean;
  /** Whether the next comparison must recheck the images in the store. */
  readonly isInvalidated: boolean;
  readonly isComparing: boolean;
  /** From the latest comparison only. Absent while the next one lists the upstream, and once no prune is owed. */
  readonly toPrune: Scope | undefined;
  /** The time since which a comparison, or the prune after its jobs, has been outstanding. */
  readonly unfinishedSinceMs: number | undefined;
};

export const IDLE: FollowerState<never> = {
  rechecksLeft: 0,
  needsSubstitute: false,
  isInvalidated: false,
  isComparing: false,
  toPrune: undefined,
  unfinishedSinceMs: undefined,
};

export type Images = {
  readonly newest: Pick<WantedImage, "tags" | "hasArrived" | "problem"> | undefined;
  /** The images whose copy job is queued or running. */
  readonly queued: ReadonlySet<Pick<WantedImage, "tags" | "hasFailed">>;
};

export type FollowerEvent<Scope> =
  | { readonly kind: "upstream-changed" | "newest-blocked" | "comparison-began" | "stopped" }
  | { readonly kind: "invalidated" | "job-queued"; readonly wallMs: number }
  | {
      readonly kind: "listed";
      readonly scope: Scope;
      readonly hasVersions: boolean;
      readonly tagProblems: readonly Pick<Problem, "kind">[];
    }
  | { readonly kind: "comparison-ended"; readonly hasFailed: boolean }
  | { readonly kind: "prune-began" | "prune-ended"; readonly images: Images };

export function advance<Scope>(state: FollowerState<Scope>, event: FollowerEvent<Scope>): FollowerState<Scope> {
  switch (event.kind) {
    case "upstream-changed":
      return { ...state, rechecksLeft: COMPARISONS_PER_EVENT };
    case "newest-blocked":
      return { ...state, needsSubstitute: true };
    case "invalidated":
      return { ...state, isInvalidated: true, unfinishedSinceMs: state.unfinishedSinceMs ?? event.wallMs };
    case "job-queued":
      return { ...state, unfinishedSinceMs: state.unfinishedSinceMs ?? event.wallMs };
    case "comparison-began": {
      const rechecksLeft = Math.max(0, state.rechecksLeft - 1);
      return { ...IDLE, rechecksLeft, isComparing: true, unfinishedSinceMs: state.unfinishedSinceMs };
    }
    case "listed": {
      // Do not prune by a lagging node's listing: without versions, the signatures that it is missing look deleted.
      const isBehind = !event.hasVersions && event.tagProblems.some(({ kind }) => kind === "outdated");
      return isBehind ? state : { ...state, toPrune: event.scope };
    }
    case "comparison-ended":
      return { ...state, isComparing: false, isInvalidated: state.isInvalidated || event.hasFailed };
    case "prune-began":
      // Prune again after a queued retry: if that moves a tag, the tag's previous image may become prunable.
      return event.images.queued.values().some(({ tags }) => tags.length > 0)
        ? state
        : { ...state, toPrune: undefined };
    case "prune-ended": {
      const isOutstanding =
        state.isInvalidated || state.needsSubstitute || state.isComparing || mustDelayPrune(event.images);
      return isOutstanding ? state : { ...state, unfinishedSinceMs: undefined };
    }
    case "stopped":
      return { ...state, toPrune: undefined };
    default:
      return unreachable(event);
  }
}

/** Returns how thoroughly a comparison for `occasion` must check the images. */
export function comparisonMode(
  state: FollowerState<unknown>,
  occasion: Assignment["occasion"],
): Assignment["occasion"] {
  if (occasion !== "change") return occasion;
  if (state.isInvalidated) return "round";
  return state.needsSubstitute && state.rechecksLeft === 0 ? "substitute" : "change";
}

/**
 * Whether pruning must wait. A failed job may need the space that pruning frees, so it is awaited only if its image
 * is the newest release and the upstream has failed to send it.
 */
export function mustDelayPrune({ newest, queued }: Images): boolean {
  const isUnavailable = ["unreachable", "limited", "missing"].includes(newest?.problem?.kind ?? "");
  if (isUnavailable && newest?.hasArrived === false && newest.tags.length > 0) return true;
  return queued.values().some(({ tags, hasFailed }) => tags.length > 0 && !hasFailed);
}
