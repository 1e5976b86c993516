/**
 * Revokes the keys of replaced machines: of all keys certified for a node's name, only the newest is valid. A key's age
 * is recorded before its first renewal, so renewing never makes it newer. A key without a record is as old as its
 * certificate.
 *
 * Pinning one key for each name would be simpler. But it would lock out a node whose certificate is reissued by hand,
 * and a replacement at every member that has not yet received the new pin.
 */
import { MEMBER_KEYS } from "../../../shared/auth/enrollment.ts";
import {
  isKeyRevoked,
  type KeyTimes,
  keyNameOf,
  keyTimesOf,
  type MemberKey,
  newestKeyMsOf,
} from "../../../shared/auth/key-revocation.ts";
import type { DocumentView } from "../../storage/documents/document-view.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import type { SigningKeys } from "../accounts/signing-keys.ts";

export class MemberKeys {
  readonly #metadata: Metadata;
  readonly #records: DocumentView<{ sinceMs: number }>;
  readonly #signingKeys: SigningKeys;

  constructor(metadata: Metadata, records: DocumentView<{ sinceMs: number }>, signingKeys: SigningKeys) {
    this.#metadata = metadata;
    this.#records = records;
    this.#signingKeys = signingKeys;
  }

  recordsOf(node: MemberKey["node"]): KeyTimes {
    return keyTimesOf(node, this.#records.all(), this.#signingKeys.exclusions());
  }

  /** Returns when the newest recorded key of `node` was certified; 0 if it has none. */
  newestMs(node: MemberKey["node"]): number {
    return newestKeyMsOf(this.recordsOf(node));
  }

  isRevoked(key: MemberKey): boolean {
    return isKeyRevoked(key, this.recordsOf(key.node));
  }

  onChange(listener: () => void): void {
    this.#records.onChange(listener);
    this.#signingKeys.onChange(listener);
  }

  async put(transaction: Transaction, key: MemberKey): Promise<void> {
    await transaction.putDocument(MEMBER_KEYS, keyNameOf(key), { sinceMs: key.issuedMs });
  }

  async recordIfNew(key: MemberKey): Promise<void> {
    if (this.#records.get(keyNameOf(key)) !== undefined) return;
    await this.#metadata.transact(this.#metadata.self.node, async (transaction) => await this.put(transaction, key));
  }
}
