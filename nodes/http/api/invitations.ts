import { INVITATIONS_API } from "../../../shared/api/invitations.ts";
import { parseToken } from "../../../shared/cluster/invitation-token.ts";
import { NO_INVITATIONS_FEATURE } from "../../../shared/cluster/member.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { settingsIn } from "../../registry/cluster/compare-settings.ts";
import type { Invitations } from "../../registry/cluster/invitations.ts";
import { isIgnoredKey } from "../../registry/cluster/superseded-key-alerts.ts";
import { forwardCommand } from "../forward/forward-command.ts";
import type { Call, HandlerDeps, Route } from "../request/call.ts";
import { jsonReply } from "../response/reply.ts";
import { apiRoute, rawApiRoute } from "./api-route.ts";

const ANONYMOUS_BODY_BYTES_MAX = 16 * 1024;
/** Stands for refused tokens in the audit log's sum of failed logins. No account can have this name. */
const JOINER = "(invitation)";
const CA_KEY_HINT = "set peers.tls.caKeyFile at a member, and restart it";
const INVITE_HINT = "give the new node the cluster's Secret, or set peers.tls.invite at a member";

export const INVITATION_ROUTES: readonly Route[] = [
  rawApiRoute(INVITATIONS_API.invite, {
    access: "manage",
    summary: "Create the token with which a node joins",
    handle: async (call, deps) => {
      const { invitations, renewal } = await enrollmentOf(deps);
      const holders = renewal.issuers();
      const all = holders.filter(({ features }) => !features.includes(NO_INVITATIONS_FEATURE)).map(({ node }) => node);
      if (holders.length > 0 && all.length === 0) {
        const message = "the members with the CA's key issue no invitations";
        throw new RegistryError("UNSUPPORTED", { hint: INVITE_HINT }, { status: 409, message });
      }
      const issuers = all.filter((node) => node !== call.json.node || call.json.replace !== true);
      if (issuers.includes(deps.self.node)) {
        const invitation = await invitations.invite(call.json, call.actor);
        if (call.json.replace !== true) return jsonReply(200, invitation);
        return jsonReply(200, { ...invitation, removal: deps.operations.evictMember.preview(call.json.node) });
      }
      const issuer = deps.operations.locateMember.reachable().find(({ node }) => issuers.includes(node));
      if (issuer !== undefined) return await forwardCommand(call, issuer, deps);
      const message =
        issuers.length > 0
          ? `no member with the CA's key can be reached: ${issuers.join(", ")}`
          : `no ${all.length > 0 ? "other " : ""}member has the CA's key`;
      throw new RegistryError("UNSUPPORTED", { hint: CA_KEY_HINT }, { status: 409, message });
    },
  }),
  apiRoute(INVITATIONS_API.check, {
    access: "none",
    summary: "Check a token, and that its node can be dialled",
    bodyBytesMax: ANONYMOUS_BODY_BYTES_MAX,
    handle: async (call, deps) => await throttle(call, deps, async (invitations) => await invitations.check(call.json)),
  }),
  apiRoute(INVITATIONS_API.redeem, {
    access: "none",
    summary: "Exchange a token for a node's certificate",
    bodyBytesMax: ANONYMOUS_BODY_BYTES_MAX,
    handle: async (call, deps) => {
      const redeemed = await throttle(
        call,
        deps,
        async (invitations) => await invitations.redeem(call.json, call.signal),
      );
      // The caller now has a member's certificate, so it may see the fingerprints.
      const { node, region } = parseToken(call.json.token);
      const members = await deps.operations.describeMembers(call.signal);
      const inRegion = settingsIn(region, members, (key) => isIgnoredKey(deps.operations, key));
      return { ...redeemed, neighbours: inRegion.filter((member) => member.node !== node) };
    },
  }),
];

async function enrollmentOf({ operations: { accounts, enrollment } }: HandlerDeps) {
  await accounts.awaitReady();
  if (enrollment !== undefined) return enrollment;
  const hint = "start a cluster with meridian init, or set peers.tls with caKeyFile";
  throw new RegistryError(
    "UNSUPPORTED",
    { hint },
    { status: 409, message: "invitations need mutual TLS between nodes" },
  );
}

/** Treats a refused token like a failed login: it slows the client down, and counts in the audit log. */
async function throttle<Result>(
  call: Call,
  deps: HandlerDeps,
  attempt: (invitations: Invitations) => Promise<Result>,
): Promise<Result> {
  const { invitations } = await enrollmentOf(deps);
  let refusal: unknown;
  const result = await deps.joinThrottle.run(call.client, JOINER, async () => {
    try {
      return await attempt(invitations);
    } catch (cause) {
      if (!(cause instanceof RegistryError) || cause.code !== "DENIED") throw cause;
      refusal = cause;
      deps.operations.accounts.failedLogins.count(JOINER);
      return undefined;
    }
  });
  if (result === undefined) throw refusal;
  return result;
}
