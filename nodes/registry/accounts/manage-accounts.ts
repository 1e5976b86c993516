import type { AccountKind } from "../../../shared/api/accounts.ts";
import {
  ACCOUNTS,
  ADMIN,
  type AuditEntry,
  isAccountName,
  type SeenRemovals,
  type StoredAccount,
} from "../../../shared/auth/account.ts";
import { identityOf } from "../../../shared/auth/local-group.ts";
import { PEOPLE, ssoUserIdOf } from "../../../shared/auth/person.ts";
import { isSsoUserName } from "../../../shared/auth/person-name.ts";
import { REMOVALS, seenRemovals } from "../../../shared/auth/removal.ts";
import type { Accounts } from "../../cluster/accounts.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import { conflict, NAME_TAKEN_HINT, unknownAccount } from "./refusals.ts";
import { type Renewal, renewalEntry, renewRobot } from "./renew-robot.ts";
import { revokeAll } from "./revoke-all.ts";

type Deps = { readonly metadata: Metadata; readonly accounts: Accounts; readonly clock: Clock };

/**
 * Changes users and robots. Each change is durable, with its audit entry, when it resolves. The stored field `after`
 * lists the removals of the name that a write has seen, and `hidden` the htpasswd entries that a removal disables.
 */
export class ManageAccounts {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** @throws {RegistryError} 409 if the name is taken. */
  async add(actor: string, name: string, account: StoredAccount): Promise<void> {
    await this.#change(actor, { action: `${account.kind}.add`, subject: name }, async (transaction, kind, after) => {
      const isFirstAdmin = kind === "password-file" && account.kind === "user";
      if (kind !== undefined && !isFirstAdmin) {
        throw conflict(`the account ${name} exists already (${kind})`, NAME_TAKEN_HINT);
      }
      // A grant that was concurrent with the removal of an earlier account of this name may still exist.
      await revokeAll(transaction, name);
      await transaction.putDocument(ACCOUNTS, name, { ...account, after });
    });
  }

  /** Also revokes the user's tokens. @throws {RegistryError} 409 if the account changes concurrently. */
  async setPassword(actor: string, name: string, hash: string): Promise<void> {
    const expected = this.#deps.accounts.directory.current.byName.get(name)?.find(({ kind }) => kind === "user");
    await this.#change(actor, { action: "user.passwd", subject: name }, async (transaction, kind, after, [stored]) => {
      if (name !== ADMIN) expectKind(name, kind, "user");
      if (stored?.hash !== expected?.hash) throw conflict(`${name} was changed or replaced meanwhile`, "try again");
      const keptIdentity = stored === undefined ? {} : { identity: identityOf(stored) };
      await transaction.putDocument(ACCOUNTS, name, { kind: "user", hash, after, ...keptIdentity });
    });
  }

  /**
   * Issues a new token for a robot. Returns the time at which its last old token expires, if any is still valid.
   * @throws {RegistryError} 409 if the overlap cannot be kept.
   */
  async renew(actor: string, name: string, renewal: Renewal): Promise<number | undefined> {
    let overlapEndsMs: number | undefined;
    await this.#change(actor, renewalEntry(name, renewal), async (transaction, kind, after, versions) => {
      expectKind(name, kind, "robot");
      if (versions.length === 0) {
        throw conflict(`${name} has its token from auth.jobsTokenFile`, "put a new one into jobs-token of the Secret");
      }
      const renewed = renewRobot(this.#deps, name, versions, renewal);
      ({ overlapEndsMs } = renewed);
      await transaction.putDocument(ACCOUNTS, name, { ...renewed.robot, after });
    });
    return overlapEndsMs;
  }

  /** Revokes the account's grants as well. */
  async remove(actor: string, name: string, expected: StoredAccount["kind"]): Promise<void> {
    if (expected === "user" && isSsoUserName(name)) return await removeSsoUser(this.#deps, actor, name);
    await this.#change(actor, { action: `${expected}.remove`, subject: name }, async (transaction, kind, after) => {
      if (name === ADMIN) throw conflict(`${ADMIN} cannot be removed; change its password instead`);
      expectKind(name, kind, expected);
      await transaction.putDocument(REMOVALS, name, {
        after,
        hidden: this.#deps.accounts.directory.shadowedHtpasswdIds(name),
      });
      await transaction.deleteDocument(ACCOUNTS, name);
      await revokeAll(transaction, name);
    });
  }

  async #change(
    actor: string,
    entry: AuditEntry,
    write: (
      transaction: Transaction,
      kind: AccountKind | undefined,
      after: SeenRemovals,
      versions: readonly StoredAccount[],
    ) => Promise<void>,
  ): Promise<void> {
    const { metadata, accounts } = this.#deps;
    const name = entry.subject;
    accounts.expectReady();
    if (isSsoUserName(name)) throw conflict(`${name} logs in by single sign-on, and has no password or token here`);
    if (!isAccountName(name)) throw unknownAccount(name);
    await metadata.transact(actor, async (transaction) => {
      const removals = await transaction.document(REMOVALS, name);
      const versions = accounts.directory.versionsIn(await transaction.document(ACCOUNTS, name), removals);
      const [stored] = versions;
      if (accounts.directory.current.teamRobots.has(name)) {
        throw conflict(`${name} is the name of a team's robot`, NAME_TAKEN_HINT);
      }
      const configured = accounts.directory.current.byName
        .get(name)
        ?.find(({ kind, isJobsToken }) => (kind !== "user" && kind !== "robot") || isJobsToken === true);
      await write(transaction, (stored ?? configured)?.kind, seenRemovals(removals, stored), versions);
      await accounts.auditLog.append(transaction, entry);
    });
  }
}

function expectKind(name: string, kind: AccountKind | undefined, expected: AccountKind): void {
  if (kind === undefined) throw unknownAccount(name);
  if (kind === "htpasswd") throw conflict(`${name} comes from a node's configuration (${kind}); change it there`);
  if (kind === "oidc") throw conflict(`${name} comes from an OIDC rule; change that in the access file`);
  if (kind !== expected) throw conflict(`${name} is a ${kind}, not a ${expected}`, `see meridian ${kind} --help`);
}

/** Removes an SSO user ("person") with sessions, grants and groups. Only the provider can prevent a new login. */
async function removeSsoUser({ metadata, accounts }: Deps, actor: string, userName: string): Promise<void> {
  accounts.expectReady();
  const { people } = accounts.directory.current;
  const expected = people.get(userName);
  if (expected === undefined) throw unknownAccount(userName);
  const id = ssoUserIdOf(expected);

  await metadata.transact(actor, async (transaction) => {
    await transaction.useDiskReserve();
    // Concurrent first logins during a partition may have given the user two names.
    for (const [name, person] of people.entries().filter(([known]) => known.endsWith(id))) {
      const after = seenRemovals(await transaction.document(REMOVALS, name), person);
      await transaction.putDocument(REMOVALS, name, { after, hidden: [] });
      await transaction.deleteDocument(PEOPLE, name);
      await revokeAll(transaction, name);
      await accounts.auditLog.append(transaction, { action: "user.remove", subject: name });
    }
  });
}
