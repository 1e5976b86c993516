import { randomBytes } from "node:crypto";
import { ACCOUNTS_API, type AccountJson, ROBOT_LIFETIME_MS_DEFAULT } from "../../../../shared/api/accounts.ts";
import type { StoredAccount } from "../../../../shared/auth/account.ts";
import { hashSecret } from "../../../../shared/auth/secret-hash.ts";
import type { Credential } from "../../../cluster/accounts/account-directory.ts";
import { authorize } from "../../auth/authorize.ts";
import { type HandlerDeps, pathParam, type Route } from "../../request/call.ts";
import { apiRoute } from "../api-route.ts";

/** Lets secret scanners recognise a leaked token. */
const ROBOT_TOKEN_PREFIX = "mrt_";

export const USER_ROUTES: readonly Route[] = [
  apiRoute(ACCOUNTS_API.users, {
    access: "manage",
    summary: "Users, including those of htpasswd files and OIDC rules",
    handle: (_call, deps) => ({ users: listAccounts(deps).filter(({ kind }) => kind !== "robot") }),
  }),
  apiRoute(ACCOUNTS_API.addUser, {
    access: "manage",
    summary: "Adds a user, without rights",
    handle: async ({ json: { name, password }, actor, caller, client }, { operations, authenticator }) => {
      const hash = await authenticator.hasher.hash(password, client);
      // Hashes wait in a queue, and the caller may have been removed meanwhile.
      authorize(caller, "manage", undefined);
      await operations.manageAccounts.add(actor, name, { kind: "user", hash });
      return accountJson({ name, kind: "user" });
    },
  }),
  apiRoute(ACCOUNTS_API.setPassword, {
    access: "account",
    summary: "Sets the caller's password, or anybody's for a cluster administrator",
    handle: async (call, { operations, authenticator }) => {
      const name = pathParam(call, "account");
      if (name !== call.actor) authorize(call.caller, "manage", undefined);
      const hash = await authenticator.hasher.hash(call.json.password, call.client);
      authorize(call.caller, name === call.actor ? "account" : "manage", undefined);
      await operations.manageAccounts.setPassword(call.actor, name, hash);
      return accountJson({ name, kind: "user" });
    },
  }),
  removalRoute("user"),
  apiRoute(ACCOUNTS_API.robots, {
    access: "manage",
    summary: "Robots, including expired ones",
    handle: (_call, deps) => ({ robots: listAccounts(deps).filter(({ kind }) => kind === "robot") }),
  }),
  apiRoute(ACCOUNTS_API.addRobot, {
    access: "manage",
    summary: "Adds a robot, without rights, and returns its token once",
    handle: async (
      { json: { name, expiresInMs = ROBOT_LIFETIME_MS_DEFAULT }, actor },
      { operations, authenticator },
    ) => {
      const token = ROBOT_TOKEN_PREFIX + randomBytes(32).toString("hex");
      const robot = {
        kind: "robot",
        hash: hashSecret(token),
        expiresMs: authenticator.tokenContext().nowMs + expiresInMs,
      } as const;
      await operations.manageAccounts.add(actor, name, robot);
      return { ...accountJson({ name, ...robot }), token };
    },
  }),
  removalRoute("robot"),
];

function removalRoute(kind: StoredAccount["kind"]): Route {
  return apiRoute(kind === "user" ? ACCOUNTS_API.removeUser : ACCOUNTS_API.removeRobot, {
    access: "manage",
    summary: `Removes a ${kind}, with its grants and tokens`,
    handle: async (call, { operations }) => {
      const name = pathParam(call, "account");
      await operations.manageAccounts.remove(call.actor, name, kind);
      return { name, kind };
    },
  });
}

function listAccounts({ operations: { accounts } }: HandlerDeps): readonly AccountJson[] {
  accounts.expectReady();
  const distinct = new Map(
    accounts.directory.current.credentials.map((one) => [`${one.name} ${one.kind}`, accountJson(one)]),
  );
  return [...distinct.values()].toSorted((left, right) => left.name.localeCompare(right.name));
}

function accountJson({ name, kind, expiresMs }: Omit<Credential, "id">): AccountJson {
  return { name, kind, ...(expiresMs === undefined ? {} : { expires: new Date(expiresMs).toISOString() }) };
}
