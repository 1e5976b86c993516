import { SSO_API } from "../../../../shared/api/sso.ts";
import { verifyToken } from "../../auth/bearer-token.ts";
import { verifySession } from "../../auth/session-password.ts";
import type { Route } from "../../request/call.ts";
import { apiRoute } from "../api-route.ts";
import { withUnconfirmed } from "../write-outcome.ts";

// The secret is in the body: a 401 could not distinguish a revoked login from one that has not replicated here yet.
export const LOGOUT_ROUTE: Route = apiRoute(SSO_API.logOut, {
  access: "none",
  bodyBytesMax: 32 * 1024,
  summary: "Ends a bearer token without a scope, or a session or login of single sign-on with its tokens",
  handle: async ({ json: { secret }, signal }, { authenticator, operations }) => {
    const { accounts } = operations;
    await accounts.awaitReady();
    const context = authenticator.tokenContext();
    const login = (await verifySession(secret, context)) ?? (await verifyToken(secret, context));
    if (login === undefined || login.scopes !== undefined) return { revoked: false };
    const { name, write, tokenId: id, expiresMs } = login;
    if (write !== undefined) await accounts.personLogins.awaitArrival({ ...login, write });
    const caller = authenticator.principalOf(login);
    if (!caller.isAuthenticated()) return { revoked: false };
    const mayObserve = caller.mayObserve();

    if (id === undefined) await accounts.personLogins.revoke(name, login.credentialId);
    else await accounts.endedTokens.end(caller.identity, { id, expiresMs });
    return withUnconfirmed(SSO_API.logOut, { revoked: true }, await operations.awaitReplication(signal), mayObserve);
  },
});
