import type { IncomingMessage } from "node:http";
import { BACKEND_LIST_HEADER, BACKEND_LIST_PARAMETER } from "../../../shared/cluster/backend-list.ts";
import type { RequestSources } from "../request/request-source.ts";
import type { ResponderDeps } from "./responder.ts";
import type { Routed } from "./router.ts";

type Deps = Pick<ResponderDeps, "listener" | "handlerDeps"> & { readonly sources: Pick<RequestSources, "isProxy"> };

/**
 * Records which nodes a load balancer reports as its backends. With accounts, an anonymous client must not raise an
 * alert, so only a trusted proxy's header counts: proxies replace a client's header, but pass on its query.
 */
export function recordLoadBalancerBackends(deps: Deps, request: IncomingMessage, { route, target }: Routed): void {
  const inQuery = route.access === "none" ? target.query.first(BACKEND_LIST_PARAMETER) : undefined;
  const inHeader = request.headers[BACKEND_LIST_HEADER]?.toString();
  const list = inHeader ?? inQuery;
  if (list === undefined) return;
  const { accounts, clusterView } = deps.handlerDeps.operations;
  const isOpen = deps.listener === "ops" || accounts.phase === "off";
  if (isOpen || (inHeader !== undefined && deps.sources.isProxy(request.socket.remoteAddress))) {
    clusterView.loadBalancers.record(list);
  }
}
