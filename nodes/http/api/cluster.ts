import { CLUSTER_API } from "../../../shared/api/cluster.ts";
import { defined } from "../../../shared/defined.ts";
import type { Route } from "../request/call.ts";
import { apiRoute } from "./api-route.ts";
import { viewerOf } from "./in-use.ts";

export const CLUSTER_ROUTES: readonly Route[] = [
  apiRoute(CLUSTER_API.status, {
    access: "observe",
    summary: "All nodes",
    handle: async (call, deps) => {
      const { cluster, node, region } = deps.self;
      const status = await deps.operations.describeCluster(viewerOf(call, deps), call.signal);
      return { cluster, node, region, ...defined({ shared: deps.sharedUrl }), ...status };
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
