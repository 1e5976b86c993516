import type { Access } from "../../../shared/access-file/entries.ts";
import { grantsIn } from "../../../shared/access-file/grant-list.ts";
import { ACCESS_SECTIONS_API, type SectionsJson } from "../../../shared/api/access-sections.ts";
import { ACCOUNTS_API, type AccountJson, type WhoAmIJson } from "../../../shared/api/accounts.ts";
import { GROUPS_API } from "../../../shared/api/groups.ts";
import type { ManagementClient } from "../remote/management-client.ts";
import { EXIT, ignoreErrors } from "../terminal/cli-error.ts";

export type AccessState = Access & {
  readonly providerGroups: ReadonlySet<string>;
  readonly accounts: ReadonlyMap<string, AccountJson>;
  readonly sections: SectionsJson;
  readonly caller: WhoAmIJson;
};

/** @throws {UserError} unless the caller has `view` on `**`. Anybody else would see only some grants. */
export async function readAccessState(api: ManagementClient, signal: AbortSignal): Promise<AccessState> {
  const { groups } = await api.request(GROUPS_API.list, {}, signal);
  const grants = grantsIn(await api.request(ACCOUNTS_API.grants, { query: {} }, signal));
  const { users, people = [] } = await api.request(ACCOUNTS_API.users, {}, signal);
  const { robots } = await api.request(ACCOUNTS_API.robots, {}, signal);
  return {
    groups: new Map(groups.filter(({ kind }) => kind === "local").map(({ name, members }) => [name, members])),
    providerGroups: new Set(groups.filter(({ kind }) => kind === "provider").map(({ name }) => name)),
    grants,
    accounts: new Map([...users, ...people, ...robots].map((account) => [account.name, account])),
    sections: await readSections(api, signal),
    caller: await api.request(ACCOUNTS_API.whoami, {}, signal),
  };
}

const NEVER_APPLIED = { revision: "", versions: [], ofNodes: [] };

/** A node that lacks the route has no sections. It refuses a change of one in the same way. */
async function readSections(api: ManagementClient, signal: AbortSignal): Promise<SectionsJson> {
  const sections = await ignoreErrors([EXIT.notFound], api.request(ACCESS_SECTIONS_API.list, {}, signal));
  return sections ?? { oidc: NEVER_APPLIED, sso: NEVER_APPLIED };
}
