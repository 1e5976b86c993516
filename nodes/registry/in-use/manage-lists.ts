/** The account of each list of images in use, and the removal of a list. */
import { REMOVALS, seenRemovals, valuesInForce } from "../../../shared/auth/removal.ts";
import { hasLiveVersion } from "../../../shared/crdt/document.ts";
import { IN_USE_ACCOUNTS, IN_USE_REPORTS, IN_USE_SHARDS } from "../../../shared/crdt/in-use.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Accounts } from "../../cluster/accounts.ts";
import type { InUseLists } from "../../cluster/in-use/in-use-lists.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { unknownAccount } from "../accounts/refusals.ts";

const LIST_NAME = /^[a-z0-9][a-z0-9._-]{0,62}$/;

type Deps = { readonly metadata: Metadata; readonly accounts: Accounts; readonly inUse: InUseLists };

export class ManageLists {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Includes the lists that have an account and no report yet. Sorted. */
  async names(): Promise<readonly string[]> {
    const { metadata, inUse } = this.#deps;
    const owned = (await Array.fromAsync(metadata.reader.documents(IN_USE_ACCOUNTS))).filter(hasLiveVersion);
    return [...new Set([...inUse.reported(), ...owned.map(({ name }) => name)])].toSorted();
  }

  async accountOf(list: string): Promise<string | undefined> {
    const { reader } = this.#deps.metadata;
    const { value, versions } = await reader.document(IN_USE_ACCOUNTS, list);
    if (value === undefined) return undefined;
    const inForce = valuesInForce(versions, await reader.document(REMOVALS, value.account));
    return inForce.includes(value) ? value.account : undefined;
  }

  /** Lets `account` report the list, in place of any other. */
  async allow(actor: string, list: string, account: string): Promise<void> {
    const { metadata, accounts } = this.#deps;
    accounts.expectReady();
    if (!accounts.directory.current.byName.has(account)) throw unknownAccount(account);
    await metadata.transact(actor, async (transaction) => {
      const after = seenRemovals(await transaction.document(REMOVALS, account), undefined);
      await transaction.putDocument(IN_USE_ACCOUNTS, list, { account, after });
      await accounts.auditLog.append(transaction, { action: "in-use.allow", subject: list, detail: account });
    });
  }

  /** Releases the list's images, and forgets its account. Works on a full disk, so that retention can free it. */
  async remove(actor: string, list: string): Promise<void> {
    const { metadata, accounts, inUse } = this.#deps;
    if (!(await this.names()).includes(list)) throw unknownList(list);
    await metadata.transact(actor, async (transaction) => {
      await accounts.auditLog.appendDelete(transaction, { action: "in-use.remove", subject: list });
      for (const shard of inUse.contents.get(list)?.shards ?? []) {
        await transaction.deleteDocument(IN_USE_SHARDS, shard);
      }
      await transaction.deleteDocument(IN_USE_REPORTS, list);
      await transaction.deleteDocument(IN_USE_ACCOUNTS, list);
    });
  }
}

/** @throws {RegistryError} `NAME_INVALID` */
export function parseListName(text: string): string {
  if (LIST_NAME.test(text)) return text;
  const message =
    "the name of a list has up to 63 lower-case letters, digits, . _ or -, and begins with a letter or digit";
  throw new RegistryError("NAME_INVALID", undefined, { message });
}

export function unknownList(list: string): RegistryError {
  return new RegistryError(
    "NAME_UNKNOWN",
    { hint: "meridian in-use shows the lists" },
    { message: `there is no list ${list}` },
  );
}
