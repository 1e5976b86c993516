import { CLUSTER_API, type MemberJson } from "../../../shared/api/cluster.ts";
import { maySeeAllNames, maySeeNames } from "../../../shared/auth/caller.ts";
import { defined } from "../../../shared/defined.ts";
import type { Call, HandlerDeps, Route } from "../request/call.ts";
import { apiRoute } from "./api-route.ts";
import { viewerOf } from "./in-use.ts";

export const CLUSTER_ROUTES: readonly Route[] = [
  apiRoute(CLUSTER_API.status, {
    access: "observe",
    summary: "All nodes",
    handle: async (call, deps) => {
      const { cluster, node, region } = deps.self;
      const status = await deps.operations.describeCluster(viewerOf(call, deps), call.signal);
      const members = maySeeAllNames(call.caller) ? status.members : await withOwnCounts(status.members, call, deps);
      return { cluster, node, region, ...defined({ shared: deps.sharedUrl }), ...status, members };
    },
  }),
  apiRoute(CLUSTER_API.lag, {
    access: "observe",
    summary: "Replication lag between each pair of nodes",
    handle: async ({ signal }, { operations }) => {
      const [lag, census] = await Promise.all([
        operations.clusterView.lag(signal),
        operations.copies.census.overview(signal),
      ]);
      const entries = lag.map(({ isReachable, pendingOps, lagMs, roundTripMs, throughputBytesPerSecond, ...pair }) => ({
        ...pair,
        ...defined({ reachable: isReachable, pendingOps, lagMs, roundTripMs, throughputBytesPerSecond }),
        ...(census === undefined || pendingOps === undefined
          ? {}
          : { pendingBytes: census.tally.pendingBytes(pair.target, pair.source) }),
      }));
      return { entries };
    },
  }),
  apiRoute(CLUSTER_API.release, {
    access: "manage",
    summary: "Merges the changes of an origin that this node holds back",
    handle: async ({ json }, { operations, self }) => {
      const { origin } = json;
      return { node: self.node, origin: await operations.releaseOrigin.run(origin) };
    },
  }),
];

/** Members report only totals, so a caller who may not list everything gets its own counts, and only for this node. */
async function withOwnCounts(
  members: readonly MemberJson[],
  { caller }: Call,
  { operations: { catalog, watchOutcomes }, scans }: HandlerDeps,
): Promise<MemberJson[]> {
  const all = await watchOutcomes.unlessStuck(scans.run("", async () => await catalog.all(caller.listPrefixes())));
  const own = all?.filter(({ name }) => maySeeNames(caller, name));
  const counts = own && { repositories: own.length, tags: own.reduce((sum, { tags }) => sum + tags, 0) };
  return members.map(({ repositories: _repositories, tags: _tags, ...member }) => ({
    ...member,
    ...(member.self && counts),
  }));
}
