import { ACCOUNTS_API, type GrantJson } from "../../../../shared/api/accounts.ts";
import type { Grant } from "../../../../shared/auth/account.ts";
import { ANONYMOUS, RIGHTS } from "../../../../shared/auth/caller.ts";
import type { Rights } from "../../../../shared/auth/rights.ts";
import { PAGE_ENTRIES_DEFAULT } from "../../../../shared/limits.ts";
import { parseRepositoryName } from "../../../../shared/oci/reference.ts";
import type { RightsChange } from "../../../registry/accounts/change-rights.ts";
import { unknownAccount } from "../../../registry/accounts/manage-accounts.ts";
import { pageOf } from "../../../registry/lists/list-page.ts";
import { authorize } from "../../auth/authorize.ts";
import type { Principal } from "../../auth/principal.ts";
import type { HandlerDeps, Route } from "../../request/call.ts";
import { parsePage } from "../../request/page.ts";
import { authorJson, defined } from "../../response/json-fields.ts";
import { apiRoute } from "../api-route.ts";

export const ACCESS_ROUTES: readonly Route[] = [
  apiRoute(ACCOUNTS_API.whoami, {
    access: "login",
    summary: "The caller's name and rights",
    handle: ({ caller }, { operations: { accounts } }) => ({
      name: caller.name,
      accounts: accounts.phase !== "off",
      admin: caller.isClusterAdmin(),
      grants: grantsJson(usableGrants(caller, accounts.directory.current.rights)),
    }),
  }),
  apiRoute(ACCOUNTS_API.grants, {
    access: "account",
    summary: "The grants that apply to the caller, and those that the caller administers",
    handle: ({ actor }, deps) => {
      const rights = rightsOf(deps);
      return { grants: grantsJson(rights.grants.filter((grant) => isVisible(grant, actor, rights))) };
    },
  }),
  changeRoute("grant", "Grants rights on a glob; needs admin on all of it"),
  changeRoute("revoke", "Revokes rights that were granted on exactly this glob; needs admin on all of it"),
  apiRoute(ACCOUNTS_API.testAccess, {
    access: "account",
    summary: "What an account may do in a repository, and why; for another account it needs admin there",
    handle: ({ query: { who, repository }, caller }, deps) => {
      const repo = parseRepositoryName(repository);
      if (who !== caller.name) authorize(caller, "admin", repo);
      const granted = rightsOf(deps);
      if (who !== ANONYMOUS && !deps.operations.accounts.directory.current.byName.has(who)) throw unknownAccount(who);
      const rights = RIGHTS.map((right) => {
        const found = granted.find(who, right, repo);
        return found === undefined
          ? { right, allowed: false }
          : { right, allowed: true, ...defined({ grant: grantsJson([found])[0] }) };
      });
      return { who, repository, rights };
    },
  }),
  apiRoute(ACCOUNTS_API.rotateKey, {
    access: "manage",
    summary: "Replaces the key that signs bearer tokens, which ends all of them",
    handle: async ({ actor }, { operations }) => ({ keyId: await operations.accounts.rotateKey(actor) }),
  }),
  apiRoute(ACCOUNTS_API.audit, {
    access: "manage",
    summary: "Who changed accounts, rights, the policy and members",
    isScan: true,
    handle: async ({ target }, { operations: { accounts } }) => {
      accounts.expectReady();
      const page = await pageOf(
        parsePage(target.query, PAGE_ENTRIES_DEFAULT),
        async (more) => await accounts.auditLog.list(more),
      );
      const entries = page.entries.map(({ hlc, author, action, subject, detail }) => ({
        ...authorJson(hlc, author),
        action,
        subject,
        ...defined({ detail }),
      }));
      return { entries, ...defined({ next: page.hasMore ? page.entries.at(-1)?.id : undefined }) };
    },
  }),
];

function changeRoute(action: RightsChange["action"], summary: string): Route {
  return apiRoute(ACCOUNTS_API[action], {
    access: "account",
    summary,
    handle: async ({ json, actor }, deps) => {
      const changed = await deps.operations.changeRights.run({ ...json, action, actor });
      const rights = rightsOf(deps);
      return { changed, grants: grantsJson(rights.of(json.who).filter((grant) => isVisible(grant, actor, rights))) };
    },
  });
}

function rightsOf({ operations: { accounts } }: HandlerDeps): Rights {
  accounts.expectReady();
  return accounts.directory.current.rights;
}

/** A token with scopes does not show what else its account may do. */
function usableGrants(caller: Principal, rights: Rights): readonly Grant[] {
  const { name: who, login } = caller;
  if (login?.scopes === undefined) return rights.of(who);
  return login.scopes.flatMap(({ name }) =>
    RIGHTS.filter((right) => caller.may(right, name)).map((right) => ({ who, right, match: name })),
  );
}

function isVisible({ who, match }: Grant, viewer: string, rights: Rights): boolean {
  return who === viewer || who === ANONYMOUS || rights.covering(viewer, "admin", match) !== undefined;
}

/** One entry for each account and glob. */
function grantsJson(grants: readonly Grant[]): GrantJson[] {
  const entries = new Map<string, GrantJson>();
  for (const { who, right, match } of grants) {
    const entry = entries.getOrInsert(`${who} ${match}`, { who, rights: [], match });
    entry.rights = RIGHTS.filter((known) => known === right || entry.rights.includes(known));
  }
  return [...entries.values()];
}
