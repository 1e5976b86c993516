import { SSO_API } from "../../../../shared/api/sso.ts";
import { usableLogins } from "../../../../shared/auth/person.ts";
import { defined } from "../../../../shared/defined.ts";
import { pathParam, type Route } from "../../request/call.ts";
import { apiRoute, writeApiRoute } from "../api-route.ts";
import { LOGOUT_ROUTE } from "./logout.ts";

const UNAUTHENTICATED = { access: "none", bodyBytesMax: 32 * 1024 } as const;

export const SSO_ROUTES: readonly Route[] = [
  apiRoute(SSO_API.offer, {
    access: "none",
    summary: "Whether people can log in at this node by single sign-on",
    handle: (_call, { sso }) => ({ offered: sso.isOffered }),
  }),
  apiRoute(SSO_API.startBrowser, {
    ...UNAUTHENTICATED,
    summary: "Starts the console's login at the provider",
    handle: async ({ json }, { sso }) => await (await sso.current()).startBrowser(json.origin, json.scopeChoice),
  }),
  apiRoute(SSO_API.finishBrowser, {
    ...UNAUTHENTICATED,
    summary: "Exchanges the provider's response for a bearer token",
    handle: async ({ json, client }, { sso }) => await (await sso.current()).finishBrowser(json, client),
  }),
  apiRoute(SSO_API.newPassword, {
    ...UNAUTHENTICATED,
    summary: "Exchanges the provider's response for a password",
    handle: async ({ json, client }, { sso }) => await (await sso.current()).newPassword(json, client),
  }),
  apiRoute(SSO_API.startTerminal, {
    ...UNAUTHENTICATED,
    summary: "Starts a login that the person confirms in the console",
    handle: async ({ json }, { sso }) => await (await sso.current()).startTerminal(json.origin),
  }),
  apiRoute(SSO_API.checkCode, {
    ...UNAUTHENTICATED,
    summary: "Refuses a code that is mistyped, used or expired",
    handle: async ({ json }, { sso }) => ({ expires: new Date((await sso.current()).checkCode(json)).toISOString() }),
  }),
  apiRoute(SSO_API.confirmCode, {
    ...UNAUTHENTICATED,
    summary: "Gives the login in the provider's response to the terminal that shows the code",
    handle: async ({ json, client }, { sso }) => await (await sso.current()).confirmCode(json, client),
  }),
  apiRoute(SSO_API.pollTerminal, {
    ...UNAUTHENTICATED,
    summary: "Returns a password, once, when the person has confirmed in the console",
    handle: async ({ json, client }, { sso }) => await (await sso.current()).pollTerminal(json.flow, client),
  }),
  apiRoute(SSO_API.startDevice, {
    access: "none",
    summary: "Starts a login that the person confirms at the provider, by its device flow",
    handle: async ({ client }, { sso }) => await (await sso.current()).startDevice(client),
  }),
  apiRoute(SSO_API.pollDevice, {
    ...UNAUTHENTICATED,
    summary: "Returns a password once the person has confirmed",
    handle: async ({ json, client }, { sso }) => await (await sso.current()).pollDevice(json.flow, client),
  }),
  LOGOUT_ROUTE,
  apiRoute(SSO_API.logins, {
    access: "account",
    summary: "The caller's logins by single sign-on, the latest first",
    handle: ({ caller }, { authenticator, operations: { accounts } }) => {
      const { nowMs } = authenticator.tokenContext();
      const { keyRecords: keys } = accounts.directory.current;
      const ssoUser = accounts.directory.current.people.get(caller.name);
      const logins = (ssoUser === undefined ? [] : usableLogins(ssoUser, keys, nowMs))
        .toSorted((left, right) => right.startedMs - left.startedMs)
        .map(({ id, label, startedMs, expiresMs }) => ({
          id,
          ...defined({ label }),
          started: new Date(startedMs).toISOString(),
          expires: new Date(expiresMs).toISOString(),
          current: id === caller.login?.credentialId,
        }));
      return { logins };
    },
  }),
  writeApiRoute(SSO_API.revokeLogin, {
    access: "account",
    summary: "Ends one of the caller's logins by single sign-on",
    handle: async (call, { operations: { accounts } }) => {
      const isSsoUser = accounts.directory.current.people.has(call.caller.name);
      return { revoked: isSsoUser && (await accounts.personLogins.revoke(call.caller.name, pathParam(call, "id"))) };
    },
  }),
];
