import type { AccessRecordChange, AccessRecordJson } from "../../../shared/api/access-files.ts";
import {
  type AccessEntry,
  entryKey,
  FILE_ENTRIES,
  FILE_RENAMES,
  type FileEntry,
  type FileRename,
} from "../../../shared/auth/access-file.ts";
import { GRANTS, grantName } from "../../../shared/auth/account.ts";
import { GROUP_MEMBERS, groupMemberName } from "../../../shared/auth/local-group.ts";
import { hashSecret } from "../../../shared/auth/secret-hash.ts";
import { type ClusterDocument, documentKey, documentValue } from "../../../shared/crdt/document.ts";
import { isDocumentName } from "../../../shared/crdt/register-kinds.ts";
import type { Accounts } from "../../cluster/accounts.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";

type Deps = { readonly metadata: Metadata; readonly accounts: Accounts };

/** Reads and writes what each access file has listed: see `shared/auth/access-file.ts`. */
export class AccessRecords {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Sorted by name. @throws {RegistryError} */
  async list(): Promise<AccessRecordJson[]> {
    const { metadata, accounts } = this.#deps;
    accounts.expectReady();
    const records = new Map<string, AccessRecordJson>();
    for await (const document of metadata.reader.documents(FILE_ENTRIES)) {
      for (const { file: name, entry, isListed } of merged(document)) {
        const record = records.getOrInsert(name, { name, listed: [], dropped: [] });
        (isListed ? record.listed : record.dropped).push(entry);
      }
    }
    return [...records.values()].toSorted((left, right) => (left.name < right.name ? -1 : 1));
  }

  async listRenames(): Promise<FileRename[]> {
    const documents = await Array.fromAsync(this.#deps.metadata.reader.documents(FILE_RENAMES));
    return documents.flatMap(({ versions }) => versions.find(({ value }) => value !== undefined)?.value ?? []);
  }

  /** Entries that `change` does not name stay as they are. Durable when it resolves. @throws {RegistryError} */
  async update(actor: string, change: AccessRecordChange): Promise<void> {
    const { metadata, accounts } = this.#deps;
    const { name: file, listed, dropped, replaced = [] } = change;
    accounts.expectReady();
    await metadata.transact(actor, async (transaction) => {
      for (const former of replaced) {
        await recordRename(transaction, { file, former });
        await accounts.auditLog.append(transaction, {
          action: "access.file",
          subject: file,
          detail: `replaces ${former}`,
        });
      }
      let [listedCount, droppedCount] = [0, 0];
      for (const entry of listed) if (await listEntry(transaction, file, entry)) listedCount += 1;
      for (const entry of dropped) if (await this.#dropEntry(transaction, file, entry)) droppedCount += 1;
      if (listedCount + droppedCount === 0) return;
      const detail = `entries listed: ${listedCount}, dropped: ${droppedCount}`;
      await accounts.auditLog.append(transaction, { action: "access.file", subject: file, detail });
    });
  }

  /** Returns whether the record has changed. */
  async #dropEntry(transaction: Transaction, file: string, entry: AccessEntry): Promise<boolean> {
    const documents = await Array.fromAsync(transaction.documents(FILE_ENTRIES, { prefix: recordName(entry, "") }));
    const records = documents.flatMap(merged);
    const own = records.find((record) => record.file === file);
    if (own === undefined) return false;
    if (records.some((record) => record !== own && record.isListed) || (await this.#isInForce(transaction, entry))) {
      await transaction.putDocument(FILE_ENTRIES, recordName(entry, file), { ...own, isListed: false });
      return own.isListed;
    }
    await revokeInFlight(transaction, entry);
    // Other files that have dropped it forget it too. Otherwise they would revoke it if somebody granted it by hand.
    for (const { name } of documents) await transaction.deleteDocument(FILE_ENTRIES, name);
    return true;
  }

  async #isInForce(transaction: Transaction, entry: AccessEntry): Promise<boolean> {
    const { directory } = this.#deps.accounts;
    if ("who" in entry) {
      const name = grantName(entry);
      return isDocumentName(name) && directory.grantIn(await transaction.document(GRANTS, name)) !== undefined;
    }
    const group = directory.current.groups.get(entry.group);
    return group?.kind === "local" && (entry.member === undefined || group.members.has(entry.member));
  }
}

/** The former name is free again, so what its file had taken over is forgotten. A file can then be renamed back. */
async function recordRename(transaction: Transaction, { file, former }: FileRename): Promise<void> {
  const ofFormer = await Array.fromAsync(transaction.documents(FILE_RENAMES, { prefix: `${hashSecret(former)} ` }));
  for (const { name } of ofFormer) await transaction.deleteDocument(FILE_RENAMES, name);
  await transaction.putDocument(FILE_RENAMES, `${hashSecret(file)} ${former}`, { file, former });
}

/** Returns whether the entry is new. It is written in any case, so that it outlasts a concurrent delete. */
async function listEntry(transaction: Transaction, file: string, entry: AccessEntry): Promise<boolean> {
  const name = recordName(entry, file);
  const [before] = merged(await transaction.document(FILE_ENTRIES, name));
  const value = documentValue(FILE_ENTRIES, { file, entry, isListed: true });
  await transaction.set(documentKey(FILE_ENTRIES, name), value, undefined, true);
  return before?.isListed !== true;
}

/** The entry is not in force here, but may still be replicating. It must not arrive after its record is gone. */
async function revokeInFlight(transaction: Transaction, entry: AccessEntry): Promise<void> {
  const revoke = async (collection: typeof GRANTS | typeof GROUP_MEMBERS, name: string): Promise<void> => {
    // A name that is too long was never granted, and must not keep the file from dropping it.
    if (!isDocumentName(name)) return;
    await transaction.set(documentKey(collection, name), { kind: "removed" }, undefined, true);
  };
  if ("who" in entry) await revoke(GRANTS, grantName(entry));
  else if (entry.member !== undefined) await revoke(GROUP_MEMBERS, groupMemberName(entry.group, entry.member));
}

/** Returns the one version that counts, if any is live. Listing wins over dropping, and both over a delete. */
function merged({ versions }: ClusterDocument<FileEntry>): readonly FileEntry[] {
  const live = versions.flatMap(({ value }) => value ?? []);
  return [...live.filter(({ isListed }) => isListed), ...live].slice(0, 1);
}

function recordName(entry: AccessEntry, file: string): string {
  return `${hashSecret(entryKey(entry))} ${file}`;
}
