/** The difference between an access file and the cluster, as requests of the management API. */
import { ACCOUNTS_API, type GrantJson } from "../../../shared/api/accounts.ts";
import { GROUPS_API, MEMBERS_MAX } from "../../../shared/api/groups.ts";
import { grantName } from "../../../shared/auth/account.ts";
import type { ManagementClient } from "../remote/management-client.ts";
import type { AccessFile } from "./access-file.ts";
import type { AccessState } from "./access-state.ts";

export type AccessChange =
  | (GrantJson & { readonly action: "grant" | "revoke" })
  | { readonly action: "add-members" | "remove-members"; readonly group: string; readonly members: string[] }
  | { readonly action: "add-group" | "remove-group"; readonly group: string };

/** Groups come first, because a grant to a group that does not exist yet would be for the identity provider's. */
export function additionsOf(file: AccessFile, state: AccessState): readonly AccessChange[] {
  const changes: AccessChange[] = [];
  for (const [group, members] of Object.entries(file.groups ?? {})) {
    if (!state.groups.has(group)) changes.push({ action: "add-group", group });
    for (const batch of missingMembers(members, state.groups.get(group) ?? [])) {
      changes.push({ action: "add-members", group, members: batch });
    }
  }
  for (const grant of missingGrants(grantsIn(file), state.grants)) changes.push({ action: "grant", ...grant });
  return changes;
}

export function removalsOf(file: AccessFile, state: AccessState): readonly AccessChange[] {
  const changes: AccessChange[] = [];
  const spared = sparedRobots(file, state);
  for (const grant of missingGrants(state.grants, grantsIn(file))) {
    if (!spared.has(grant.who)) changes.push({ action: "revoke", ...grant });
  }
  const wanted = new Map(Object.entries(file.groups ?? {}));
  for (const [group, members] of state.groups) {
    const kept = wanted.get(group);
    if (kept === undefined) changes.push({ action: "remove-group", group });
    else {
      for (const batch of missingMembers(members, kept)) {
        changes.push({ action: "remove-members", group, members: batch });
      }
    }
  }
  return changes;
}

/** Returns the team robots whose grants `teamRobots: keep` protects. A robot that the file names has only its grants. */
export function sparedRobots({ teamRobots, grants = [] }: AccessFile, state: AccessState): ReadonlySet<string> {
  if (teamRobots !== "keep") return new Set();
  return teamRobotsIn(state.grants, state).difference(new Set(grants.map(({ to }) => to)));
}

export function teamRobotsIn(grants: readonly GrantJson[], { accounts }: AccessState): ReadonlySet<string> {
  return new Set(grants.map(({ who }) => who).filter((who) => accounts.get(who)?.within !== undefined));
}

export function describeChange(change: AccessChange): string {
  const sign = ["grant", "add-group", "add-members"].includes(change.action) ? "+" : "-";
  if ("who" in change) return `${sign} grant ${change.who} ${change.rights.join(",")} ${change.match}`;
  if ("members" in change) return `${sign} members of ${change.group}: ${change.members.join(", ")}`;
  return `${sign} group ${change.group}`;
}

export async function sendChange(api: ManagementClient, change: AccessChange, signal: AbortSignal): Promise<void> {
  if ("who" in change) {
    const { action, ...json } = change;
    await api.request(ACCOUNTS_API[action], { json }, signal);
  } else if (change.action === "remove-group") {
    await api.request(GROUPS_API.remove, { json: { group: change.group } }, signal);
  } else {
    const { action, ...json } = { members: [], ...change };
    await api.request(action === "remove-members" ? GROUPS_API.removeMembers : GROUPS_API.add, { json }, signal);
  }
}

export function grantsIn({ grants = [] }: AccessFile): readonly GrantJson[] {
  return grants.map(({ to, allow, match }) => ({ who: to, rights: [...new Set(allow)], match }));
}

/** Yields each permission of `grants` that `others` lack, once. */
function* missingGrants(grants: readonly GrantJson[], others: readonly GrantJson[]): Generator<GrantJson> {
  const seen = new Set(others.flatMap((grant) => grant.rights.map((right) => grantName({ ...grant, right }))));
  for (const { who, match, rights: all } of grants) {
    const rights = all.filter((right) => !seen.has(grantName({ who, right, match })));
    for (const right of rights) seen.add(grantName({ who, right, match }));
    if (rights.length > 0) yield { who, rights, match };
  }
}

/** Yields the `members` that `others` lack, as many at a time as a request takes. */
function* missingMembers(members: readonly string[], others: readonly string[]): Generator<string[]> {
  const missing = [...new Set(members).difference(new Set(others))];
  for (let at = 0; at < missing.length; at += MEMBERS_MAX) yield missing.slice(at, at + MEMBERS_MAX);
}
