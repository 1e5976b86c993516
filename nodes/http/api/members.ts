import { CLUSTER_API } from "../../../shared/api/cluster.ts";
import { NODE_HEADER } from "../../../shared/api/endpoint.ts";
import { isNodeId } from "../../../shared/cluster/identity.ts";
import { defined } from "../../../shared/defined.ts";
import { isJsonObject } from "../../../shared/encoding/json.ts";
import { hostnameOf, isLoopbackHost } from "../../../shared/host-port.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { forwardCommand, misdirectedError } from "../forward/forward-command.ts";
import type { Call, HandlerDeps, Route } from "../request/call.ts";
import { expectMemberChangeAllowed } from "../request/former-member.ts";
import { publicOriginOf } from "../request/public-origin.ts";
import { expectMemberActionPermitted } from "../request/read-only.ts";
import { apiRoute, longApiRoute } from "./api-route.ts";

const CHANGE_ROUTE = longApiRoute(CLUSTER_API.changeMember, {
  access: "manage",
  summary: "Evict, admit, drain or undrain a member, or let it leave",
  handle: async ({ json, actor, signal }, deps) => {
    const { operations } = deps;
    const { node, action, force = false, dryRun = false } = json;
    if (action !== "leave" && (force || dryRun)) {
      throw new RegistryError("UNSUPPORTED", undefined, {
        status: 400,
        message: "force and dryRun work only with leave",
      });
    }
    expectMemberActionPermitted(action, operations.restrictions);
    if (!isNodeId(node)) throw new RegistryError("NAME_UNKNOWN", undefined, { message: "no member has this name" });
    expectMemberChangeAllowed(node, action, deps);
    if (action === "drain" || action === "undrain") {
      const [member, drained] = [operations.changeMember.find(node), action === "drain"];
      const endedDrill = drained ? undefined : await operations.manageDrills.endByUndrain(node, actor, signal);
      const confirmed = await operations.drain.set(node, drained, actor);
      await operations.accounts.auditLog.record(actor, { action: `member.${action}`, subject: node });
      if (confirmed) await operations.awaitReplication(signal);
      return { node, status: member.status, drained, confirmed, ...defined({ endedDrill }) };
    }
    const left = action !== "admit" && operations.bucketNeighbours.hasPrefix(node) ? { objectsRemain: true } : {};
    if (action === "leave") {
      const leave = { node, actor, isForced: force, isDryRun: dryRun };
      const planned = operations.evictMember.preview(node);
      // The members refuse a node that has left, so it cannot tell which of them are down.
      const unreachable = operations.whyNotMember() === undefined ? planned.unconfirmed : [];
      const { status, unconfirmed = unreachable } = await operations.changeMember.leave(leave, signal);
      return { node, status, departure: { ...planned, unconfirmed: [...unconfirmed] }, ...left };
    }
    if (action === "admit") return { node, status: await operations.changeMember.run(node, action, signal, actor) };
    const removal = await operations.evictMember.run({ node, actor, keepKey: json.keepKey === true }, signal);
    const evicted = { node, status: "evicted" as const, removal, ...left };
    return removal.caKey ? { ...evicted, caKey: true } : evicted;
  },
});

export const MEMBER_ROUTES: readonly Route[] = [
  {
    ...CHANGE_ROUTE,
    handle: async (call, deps) => {
      if (!mustForward(call, deps)) return await CHANGE_ROUTE.handle(call, deps);
      const [other] = deps.operations.locateMember.reachable();
      const reply = other === undefined ? undefined : await forwardCommand(call, other, deps);
      // The caller is authorized already, so a 403 means that this node was evicted and may not know it yet.
      if (reply !== undefined && reply.status !== 403) return reply;
      const message = `${deps.self.node} cannot evict or admit itself, and no other member takes its requests`;
      throw misdirectedError(message, "give another node's own address as --server");
    },
  },
  apiRoute(CLUSTER_API.previewRemoval, {
    access: "manage",
    summary: "What evicting or replacing a member would leave open",
    handle: async ({ query }, { operations }) => await Promise.resolve(operations.evictMember.preview(query.node)),
  }),
  apiRoute(CLUSTER_API.reviewAdmission, {
    access: "manage",
    summary: "What admitting a node would merge",
    handle: async ({ query, signal }, { operations }) => await operations.accounts.admission.review(query.node, signal),
  }),
];

/** Whether a load balancer sent this node a request to evict or admit itself, which another member must decide. */
function mustForward(call: Call, deps: HandlerDeps): boolean {
  const { node, action } = isJsonObject(call.json) ? call.json : {};
  if (node !== deps.self.node || (action !== "evict" && action !== "admit")) return false;
  const isRejoining = action === "admit" && deps.operations.changeMember.find(deps.self.node).status === "left";
  return (!isRejoining || !deps.operations.changeMember.mayAdmitItself) && !targetsThisNode(call, deps);
}

/** Whether the client addressed this node specifically, rather than through a load balancer. */
function targetsThisNode(call: Call, deps: HandlerDeps): boolean {
  if (call.headers[NODE_HEADER] !== undefined || call.source.forwardedBy !== undefined) return true;
  const requestedUrl = URL.parse(publicOriginOf(call, deps).origin);
  if (requestedUrl === null) return false;
  if (isLoopbackHost(hostnameOf(requestedUrl)) && Number(requestedUrl.port) === deps.registryAddress().port) {
    return true;
  }
  return deps.operations.locateMember.isOwnHost(requestedUrl.host);
}
