import type { Bound } from "../../../shared/bind.ts";
import { isInCluster } from "../../../shared/cluster/member.ts";
import type { StartCatchUp } from "../../cluster/health/start-catch-up.ts";
import { HEARTBEAT_PERIOD_MS } from "../../cluster/replication/publish.ts";
import type { ClusterView } from "../../cluster/status/cluster-view.ts";
import { WATERMARK_STALE_MS } from "../../protocol/replication/replication.ts";
import type { listUnapplied } from "./list-unapplied.ts";

export type Freshness = {
  readonly state: "current" | "behind" | "catching-up";
  readonly stalenessMs: number | undefined;
  readonly unreachable: readonly string[];
};

type DescribeFreshnessDeps = {
  readonly clusterView: Pick<ClusterView, "members" | "stalenessMs">;
  readonly startCatchUp: Pick<StartCatchUp, "check">;
  readonly listUnapplied: Bound<typeof listUnapplied>;
};

/** Staleness allowed while a member is unreachable: peers may relay its changes, at one heartbeat per hop. */
const RELAY_LAG_MS_MAX = 3 * HEARTBEAT_PERIOD_MS;

/**
 * Reports whether this node is behind its peers. Uses only local state, so it is cheap to poll. A node counts as behind
 * if it may lag by more than `WATERMARK_STALE_MS`, or if it has changes that it cannot apply.
 */
export function describeFreshness(deps: DescribeFreshnessDeps): Freshness {
  const { clusterView, startCatchUp, listUnapplied } = deps;
  const unreachable = clusterView
    .members()
    .filter(({ status, reachability }) => reachability !== "reachable" && (status === undefined || isInCluster(status)))
    .map(({ node, address }) => node ?? address);
  const ageMs = listUnapplied().length > 0 ? Number.POSITIVE_INFINITY : Math.ceil(clusterView.stalenessMs());
  const details = { stalenessMs: Number.isFinite(ageMs) ? ageMs : undefined, unreachable };
  if (!startCatchUp.check().isPassing) return { ...details, state: "catching-up" };
  const isBehind = ageMs > (unreachable.length > 0 ? RELAY_LAG_MS_MAX : WATERMARK_STALE_MS);
  return { ...details, state: isBehind ? "behind" : "current" };
}
