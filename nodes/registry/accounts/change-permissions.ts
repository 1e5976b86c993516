import type { GrantJson } from "../../../shared/api/accounts.ts";
import { GRANTS, grantName, isAccountName } from "../../../shared/auth/account.ts";
import { ANONYMOUS, type Permission } from "../../../shared/auth/caller.ts";
import { GROUP_NAME_RULE, groupIn, isGroupName } from "../../../shared/auth/group.ts";
import { isWithin } from "../../../shared/auth/permissions.ts";
import { documentKey } from "../../../shared/crdt/document.ts";
import { accountOfActor } from "../../../shared/crdt/token-subjects.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Accounts } from "../../cluster/accounts.ts";
import { readBarrier, type SyncBarrierDeps } from "../../cluster/replication/sync-barrier.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { adminRequired, conflict, expectValidGlob, undecidedGroup, unknownAccount } from "./refusals.ts";

const CATCH_UP_MS_MAX = 5_000;

type Deps = SyncBarrierDeps & { readonly metadata: Metadata; readonly accounts: Accounts; readonly workers: Workers };

export type PermissionChange = GrantJson & { readonly action: "grant" | "revoke"; readonly actor: string };

/**
 * Grants or revokes permissions (`rights`) of a grantee (`who`) on a glob (`match`), all of which the actor must
 * administer. Durable when it resolves. Returns the permissions that changed on this node. @throws {RegistryError}
 */
export async function changePermissions(deps: Deps, change: PermissionChange): Promise<Permission[]> {
  const { metadata, accounts } = deps;
  const { action, actor, who, rights, match } = change;
  validate(deps, change);
  if (action === "grant" && mayBeUnknownLocalGroup(accounts, who)) {
    const unanswered = await readBarrier(deps, CATCH_UP_MS_MAX, deps.workers.signal);
    if (unanswered.length > 0 && mayBeUnknownLocalGroup(accounts, who)) throw undecidedGroup(who, unanswered);
    // The actor may have lost its permission meanwhile.
    validate(deps, change);
  }
  const granteeBinding = accounts.directory.grantBinding(who);

  const { result } = await metadata.transact(actor, async (transaction) => {
    const changed: Permission[] = [];
    for (const right of rights) {
      const grant = { who, right, match, ...granteeBinding };
      const name = grantName(grant);
      const wasGranted = accounts.directory.grantIn(await transaction.document(GRANTS, name)) !== undefined;
      if (wasGranted !== (action === "grant")) changed.push(right);
      if (action === "grant") await transaction.putDocument(GRANTS, name, grant);
      // The tombstone is written even without a local grant, so that it wins over one that is still replicating.
      else await transaction.set(documentKey(GRANTS, name), { kind: "removed" }, undefined, true);
    }
    await accounts.auditLog.append(transaction, {
      action: `access.${action}`,
      subject: who,
      detail: `${rights.join(",")} ${match}`,
    });
    return changed;
  });
  return result;
}

/**
 * Whether another node could have created this group. A grant that is meant for it would go to the identity provider's
 * group of the same name. No local group can take a name that has grants, or that is not a valid account name.
 */
function mayBeUnknownLocalGroup(accounts: Accounts, who: string): boolean {
  const group = groupIn(who);
  if (group === undefined || !isAccountName(group)) return false;
  const { groups, rights } = accounts.directory.current;
  return groups.get(group)?.kind !== "local" && !rights.hasGrants(who);
}

function validate({ accounts }: Deps, { action, actor, who, rights, match }: PermissionChange): void {
  const account = accountOfActor(actor);
  accounts.expectReady();
  const { current } = accounts.directory;
  if (current.rights.findCovering(account, "admin", match) === undefined) throw adminRequired(actor, match);
  // Only a grant is validated: a glob that an earlier release accepted must stay revocable.
  if (action === "grant") expectValidGlob(match, "match");
  const robotScope = current.teamRobots.get(who)?.latest.within;
  if (robotScope !== undefined && !isWithin(match, robotScope)) {
    if (current.rights.findCovering(account, "admin", robotScope) === undefined) throw unknownAccount(who);
    throw conflict(`${who} is a team's robot, and can have permissions only within ${robotScope}`);
  }
  // With `admin`, the robot's creator could keep control through its token after losing that permission.
  if (robotScope !== undefined && action === "grant" && rights.includes("admin")) {
    throw conflict(`${who} is a team's robot, and cannot be granted admin`);
  }
  const group = groupIn(who);
  if (group !== undefined) {
    // An identity provider's group can be granted permissions before any of its members has logged in.
    if (isGroupName(group)) return;
    throw new RegistryError("NAME_INVALID", undefined, { message: `a group's name must be ${GROUP_NAME_RULE}` });
  }
  if (who !== ANONYMOUS) {
    // Grants outlive a name that was taken out of a node's configuration.
    const isOrphanedGrant = action === "revoke" && current.rights.grants.some((grant) => grant.who === who);
    if (!current.byName.has(who) && !isOrphanedGrant) throw unknownAccount(who);
  } else if (action === "grant" && rights.some((right) => right !== "pull")) {
    throw new RegistryError("UNSUPPORTED", undefined, {
      status: 400,
      message: `${ANONYMOUS} can only be granted pull`,
    });
  }
}
