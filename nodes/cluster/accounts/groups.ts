/**
 * Resolves group membership. A *local* group is created in the registry; a *provider* group is reported by an identity
 * provider. A local group shadows a provider group of the same name: many providers let anybody create a group with any
 * name, which must not grant the local group's permissions.
 */
import type { Grant, StoredAccount } from "../../../shared/auth/account.ts";
import { granteeOf, groupIn } from "../../../shared/auth/group.ts";
import { type GroupMember, identityOf, type StoredGroup } from "../../../shared/auth/local-group.ts";
import type { GroupsByMember } from "../../../shared/auth/permissions.ts";
import { type AccountRemoval, hasSeenAll, valuesInForce } from "../../../shared/auth/removal.ts";
import type { ClusterDocument } from "../../../shared/crdt/document.ts";
import type { DocumentView } from "../../storage/documents/document-view.ts";

export type Group = { readonly kind: "local" | "provider"; readonly members: ReadonlySet<string> };

export type GroupViews = {
  readonly groups: DocumentView<StoredGroup>;
  readonly groupMembers: DocumentView<GroupMember>;
  readonly removals: DocumentView<AccountRemoval>;
  readonly nameRemovals: DocumentView<AccountRemoval>;
};

type Sources = {
  readonly credentials: readonly { readonly name: string; readonly groups?: readonly string[] }[];
  readonly grants: readonly Grant[];
  /** Returns the user or robot that has the name now. */
  readonly accountOf: (name: string) => StoredAccount | undefined;
};

export function localGroup({ groups, removals }: GroupViews, name: string): StoredGroup | undefined {
  return valuesInForce(groups.get(name)?.versions ?? [], removals.get(granteeOf(name)))[0];
}

/** A grant applies only to the kind of group it was made for, even before a local group has replicated here. */
export function isForGroup(views: GroupViews, name: string, grant: Grant): boolean {
  const local = localGroup(views, name);
  if (grant.isForProvider === true) return local === undefined;
  return local !== undefined && hasSeenAll(grant, local.after);
}

export function localGroups(views: GroupViews, accountOf: Sources["accountOf"]): ReadonlyMap<string, Group> {
  const groups = new Map<string, Group & { readonly members: Set<string> }>();
  for (const { name } of views.groups.all()) {
    if (localGroup(views, name) !== undefined) groups.set(name, { kind: "local", members: new Set() });
  }
  for (const document of views.groupMembers.all()) {
    const found = memberIn(document, views, accountOf);
    if (found !== undefined) groups.get(found.group)?.members.add(found.member);
  }
  return groups;
}

/** Returns, by name, the local groups and the providers' groups that have a member or a grant. */
export function allGroups(
  local: ReadonlyMap<string, Group>,
  { credentials, grants }: Omit<Sources, "accountOf">,
): ReadonlyMap<string, Group> {
  const providerGroups = new Map<string, Set<string>>();
  for (const { name, groups: claimed = [] } of credentials) {
    for (const claim of claimed) providerGroups.getOrInsertComputed(claim, () => new Set()).add(name);
  }
  for (const name of grants.flatMap(({ who }) => groupIn(who) ?? [])) providerGroups.getOrInsert(name, new Set());
  const groups = new Map(local);
  for (const [name, members] of providerGroups) groups.getOrInsert(name, { kind: "provider", members });
  return groups;
}

/** Resolves provider groups lazily: each login rebuilds the snapshot, and there may be millions of memberships. */
export function groupsByMember(
  local: ReadonlyMap<string, Group>,
  byName: ReadonlyMap<string, Sources["credentials"]>,
): GroupsByMember {
  const byMember = new Map<string, string[]>();
  for (const [name, { members }] of local) for (const member of members) byMember.getOrInsert(member, []).push(name);
  return {
    get: (member) => {
      const claimed = byName.get(member)?.flatMap(({ groups = [] }) => groups.filter((name) => !local.has(name)));
      return [...(byMember.get(member) ?? []), ...new Set(claimed)];
    },
  };
}

/** A membership counts only if it was written after all removals of its group (`after`) and member (`memberAfter`). */
function memberIn(
  { value, versions }: ClusterDocument<GroupMember>,
  views: GroupViews,
  accountOf: Sources["accountOf"],
): GroupMember | undefined {
  if (value === undefined) return undefined;
  const { removals } = views;
  const { after = {} } = localGroup(views, value.group) ?? {};
  const inForce = valuesInForce(versions, removals.get(granteeOf(value.group))).filter((one) => hasSeenAll(one, after));
  const withMemberRemovals = versions.flatMap(({ value: one, ...version }) =>
    one !== undefined && inForce.includes(one) ? { ...version, value: { ...one, after: one.memberAfter } } : [],
  );
  const account = accountOf(value.member);
  const identity = account === undefined ? undefined : identityOf(account);
  const sinceNameRemoval = valuesInForce(withMemberRemovals, views.nameRemovals.get(value.member));
  return valuesInForce(withMemberRemovals, removals.get(value.member)).find(
    (one) => one.identity === identity && (identity !== undefined || sinceNameRemoval.includes(one)),
  );
}
