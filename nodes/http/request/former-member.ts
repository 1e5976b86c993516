/**
 * A node that has left, or was evicted or replaced, gets no more changes, so it would serve replaced tags and admit removed users for
 * as long as it runs. It answers 503 instead, which sends a client with a mirror list on to the next node.
 */
import { BACKUPS_API } from "../../../shared/api/backups.ts";
import { CLUSTER_API, type MemberAction } from "../../../shared/api/cluster.ts";
import { COPIES_API } from "../../../shared/api/copies.ts";
import { API_PREFIX } from "../../../shared/api/endpoint.ts";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { RegistryError, retryableError } from "../../../shared/oci/errors.ts";
import type { UnauthorizedError } from "../auth/unauthorized-error.ts";
import { type Reply, withHeaders } from "../response/reply.ts";
import { replyToError } from "../response/reply-error.ts";
import type { HandlerDeps, Route } from "./call.ts";

const { status, lag, changeMember, previewRemoval, reviewAdmission } = CLUSTER_API;

/** What the commands `status`, `members` and `backup` call, and the API's description. */
const SERVED_API_PATHS: ReadonlySet<string> = new Set(
  [status, lag, changeMember, previewRemoval, reviewAdmission, COPIES_API.last, ...Object.values(BACKUPS_API)]
    .map(({ path }) => API_PREFIX + path)
    .concat(`${API_PREFIX}/openapi.json`),
);

/** @throws {RegistryError} `UNAVAILABLE` at a former member, unless the route is one that it still serves. */
export function expectServedHere(route: Route, { operations }: Pick<HandlerDeps, "operations">): void {
  const reason = operations.whyNotMember();
  if (reason === undefined || isServedByFormerMember(route)) return;
  throw retryableError(`this node serves no clients: ${reason}`);
}

/**
 * A former member's accounts may include an administrator whom the cluster has removed. An eviction that it stored would
 * reach the cluster with its admission, and evicting all others would make it serve again. So it only completes an
 * admission that a member has stored, and confirms its own leave. Other changes need a total loss, which is declared on
 * the machine. Without accounts there is nothing to protect, because any member takes the same request.
 * @throws {RegistryError} `UNAVAILABLE`
 */
export function expectMemberChangeAllowed(node: NodeId, action: MemberAction, deps: HandlerDeps): void {
  const { operations, self } = deps;
  const { accounts, restored } = operations;
  const reason = operations.whyNotMember();
  const isTotalLoss = restored.pending !== undefined && restored.isTotalLoss;
  if (reason === undefined || accounts.phase === "off" || isTotalLoss) return;

  if (node === self.node && action === "leave" && operations.changeMember.find(node).status === "left") return;
  // `ChangeMember` refuses this unless a member has admitted the node.
  if (node === self.node && action === "admit") return;
  const hint = "ask a member with --server; if all are lost for good, restore this node's backup with --total-loss";
  throw retryableError(`this node changes no members: ${reason}`, { hint });
}

/** A former member issues no tokens, so the routes that it still serves ask for Basic credentials. */
export function askForPassword({ message }: UnauthorizedError, { self }: Pick<HandlerDeps, "self">): Reply {
  const hint =
    "this node is no member, so meridian login fails here; set MERIDIAN_SERVER to its address, MERIDIAN_USERNAME and MERIDIAN_PASSWORD_FILE";
  const reply = replyToError(new RegistryError("UNAUTHORIZED", { hint }, { message }));
  return withHeaders(reply, { "WWW-Authenticate": `Basic realm="${self.cluster}"` });
}

/** Outside the two APIs and the token endpoint there are only health checks, metrics and the console's files. */
function isServedByFormerMember({ path }: Route): boolean {
  return path.startsWith(API_PREFIX) ? SERVED_API_PATHS.has(path) : !path.startsWith("/v2/") && path !== "/token";
}
