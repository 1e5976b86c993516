/** A group may have permissions on any repository, so seeing its members needs `view` on `**`, and changing them `admin`. */
import { GROUPS_API } from "../../../../shared/api/groups.ts";
import type { Grant } from "../../../../shared/auth/account.ts";
import { granteeOf } from "../../../../shared/auth/group.ts";
import { checkOwnAdmin } from "../../../registry/accounts/own-admin.ts";
import type { Route } from "../../request/call.ts";
import { apiRoute, writeApiRoute } from "../api-route.ts";
import { warningsJson } from "../write-outcome.ts";
import { currentPermissions } from "./grants.ts";

export const GROUP_ROUTES: readonly Route[] = [
  apiRoute(GROUPS_API.list, {
    access: "view-cluster",
    summary: "Local groups, and the groups of providers that have a grant or a known member",
    handle: (_call, { operations: { accounts } }) => {
      accounts.expectReady();
      const groups = [...accounts.directory.current.groups].map(([name, { kind, members }]) => ({
        name,
        kind,
        members: [...members].toSorted(),
      }));
      return { groups: groups.toSorted((left, right) => left.name.localeCompare(right.name)) };
    },
  }),
  writeApiRoute(GROUPS_API.add, {
    access: "manage",
    summary: "Adds accounts to a local group, and creates the group if needed",
    handle: async ({ json: { group, members }, actor }, { operations }) => ({
      group,
      changed: await operations.manageGroups.add(actor, group, members),
    }),
  }),
  writeApiRoute(GROUPS_API.removeMembers, {
    access: "manage",
    summary: "Removes accounts from a local group",
    handle: async ({ json: { group, members }, query, actor, caller }, deps) => {
      const takes = ({ who }: Grant): boolean => who === granteeOf(group) && members.includes(caller.name);
      const warnings = checkOwnAdmin(currentPermissions(deps), { ...query, actor: caller.name, takes });
      const changed = await deps.operations.manageGroups.removeMembers(actor, group, members);
      const absent = members.filter((name) => !changed.includes(name)).map((name) => `${name} was not in ${group}`);
      return { group, changed, ...warningsJson([...absent, ...warnings]) };
    },
  }),
  writeApiRoute(GROUPS_API.remove, {
    access: "manage",
    summary: "Removes a local group with its grants, or the grants of a provider's group",
    handle: async ({ json: { group }, query, actor, caller }, deps) => {
      const takes = ({ who }: Grant): boolean => who === granteeOf(group);
      const warnings = checkOwnAdmin(currentPermissions(deps), { ...query, actor: caller.name, takes });
      return { group, changed: await deps.operations.manageGroups.remove(actor, group), ...warningsJson(warnings) };
    },
  }),
];
