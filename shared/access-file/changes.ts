/** The difference between two sets of groups and grants, as requests of the management API. */
import type { GrantJson } from "../api/accounts.ts";
import { MEMBERS_MAX } from "../api/groups.ts";
import { grantName } from "../auth/account.ts";
import type { Access } from "./entries.ts";
import type { AddRobot } from "./robots.ts";
import type { SectionChange } from "./sections.ts";

export type AccessChange =
  | AddRobot
  | SectionChange
  | (GrantJson & { readonly action: "grant" | "revoke" })
  | { readonly action: "add-members" | "remove-members"; readonly group: string; readonly members: string[] }
  | { readonly action: "add-group" | "remove-group"; readonly group: string };

/** Groups come first, because a grant to a group that does not exist yet would be for the identity provider's. */
export function additionsOf(wanted: Access, state: Access): readonly AccessChange[] {
  const changes: AccessChange[] = [];
  for (const [group, members] of wanted.groups) {
    if (!state.groups.has(group)) changes.push({ action: "add-group", group });
    for (const batch of missingMembers(members, state.groups.get(group) ?? [])) {
      changes.push({ action: "add-members", group, members: batch });
    }
  }
  for (const grant of missingGrants(wanted.grants, state.grants)) changes.push({ action: "grant", ...grant });
  return changes;
}

export function removalsOf(wanted: Access, state: Access): readonly AccessChange[] {
  const changes: AccessChange[] = [];
  for (const grant of missingGrants(state.grants, wanted.grants)) changes.push({ action: "revoke", ...grant });
  for (const [group, members] of state.groups) {
    const kept = wanted.groups.get(group);
    if (kept === undefined) changes.push({ action: "remove-group", group });
    else {
      for (const batch of missingMembers(members, kept)) {
        changes.push({ action: "remove-members", group, members: batch });
      }
    }
  }
  return changes;
}

export function isRemoval({ action }: AccessChange): boolean {
  return action === "revoke" || action === "remove-members" || action === "remove-group";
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
