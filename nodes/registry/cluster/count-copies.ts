import type { CopiesJson } from "../../../shared/api/copies.ts";
import type { Caller } from "../../../shared/auth/caller.ts";
import { defined } from "../../../shared/defined.ts";
import type { Copies } from "../../cluster/census/copies.ts";
import type { Placement } from "../../cluster/placement/placement.ts";

type Deps = { readonly copies: Pick<Copies, "census">; readonly placement: Pick<Placement, "map" | "upgradeState"> };

/** Returns the census. With `waitMs`, waits that long for a fresh one; otherwise a cached one may be returned. */
export async function countCopies(
  { copies: { census }, placement: { map, upgradeState } }: Deps,
  { caller, signal }: { readonly caller: Caller; readonly signal: AbortSignal },
  waitMs?: number,
): Promise<CopiesJson> {
  const awaitingFirstPolicy = !map.isEnforced && upgradeState.current() === "upgraded";
  const result = await (waitMs === undefined ? census.overview(signal) : census.current(waitMs, signal));
  if (result === undefined) return { awaitingFirstPolicy, stale: true, images: [], paused: [], unreachable: [] };

  const { tally } = result;
  // A reason may quote an upstream's error, which names the repository.
  const stalled = tally.stalled.map(({ node, repo, reason }) => ({
    node,
    reason: caller.may("pull", repo) ? reason : "has a copy that stands still",
  }));
  return {
    awaitingFirstPolicy,
    stale: result.isStale,
    countedAt: new Date(result.countedAtMs).toISOString(),
    underReplicated: tally.counts["under-replicated"],
    unavailable: tally.counts.unavailable,
    ...(tally.awaitingUpstream === 0 ? {} : { awaitingUpstream: tally.awaitingUpstream }),
    pendingBytes: tally.pendingBytes(),
    ...defined({ progress: tally.progress }),
    ...(stalled.length === 0 ? {} : { stalled }),
    awaitingRemoval: tally.awaitingRemoval,
    images: tally.listed
      .filter(({ repo }) => caller.may("pull", repo))
      .map(({ image, state, regions, minRegions, defect }) => ({
        image,
        state,
        regions: [...regions],
        minRegions,
        ...defined({ defect }),
      })),
    paused: [...result.paused],
    unreachable: [...result.unreachable],
  };
}
