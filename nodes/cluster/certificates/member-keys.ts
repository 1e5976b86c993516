/**
 * Revokes the keys of replaced machines: of all keys certified for a node's name, only the newest is valid. A key's age
 * is recorded before its first renewal, so renewing never makes it newer. A key without a record is as old as its
 * certificate.
 *
 * Pinning one key for each name would be simpler. But it would lock out a node whose certificate is reissued by hand,
 * and a replacement at every member that has not yet received the new pin.
 */
import { MEMBER_KEYS } from "../../../shared/auth/enrollment.ts";
import type { NodeCertificate } from "../../../shared/cluster/node-certificate.ts";
import type { DocumentView } from "../../storage/documents/document-view.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import type { SigningKeys } from "../accounts/signing-keys.ts";

type MemberKey = Pick<NodeCertificate, "node" | "keyFingerprint" | "issuedMs">;

export class MemberKeys {
  readonly #metadata: Metadata;
  readonly #records: DocumentView<{ sinceMs: number }>;
  readonly #signingKeys: SigningKeys;

  constructor(metadata: Metadata, records: DocumentView<{ sinceMs: number }>, signingKeys: SigningKeys) {
    this.#metadata = metadata;
    this.#records = records;
    this.#signingKeys = signingKeys;
  }

  /** Returns when each key of `node` was certified. The copies in the signing key may arrive before the records. */
  recordsOf(node: MemberKey["node"]): Readonly<Record<string, number>> {
    const copies = Object.entries(this.#signingKeys.exclusions().memberKeys);
    const records = this.#records.all().flatMap(({ name, value }) => (value ? [[name, value.sinceMs] as const] : []));
    return Object.fromEntries([...copies, ...records].filter(([name]) => name.startsWith(`${node} `)));
  }

  /** Returns when the newest recorded key of `node` was certified; 0 if it has none. */
  newestMs(node: MemberKey["node"]): number {
    return Math.max(0, ...Object.values(this.recordsOf(node)));
  }

  isRevoked(key: MemberKey): boolean {
    return (this.recordsOf(key.node)[nameOf(key)] ?? key.issuedMs) < this.newestMs(key.node);
  }

  onChange(listener: () => void): void {
    this.#records.onChange(listener);
    this.#signingKeys.onChange(listener);
  }

  async put(transaction: Transaction, key: MemberKey): Promise<void> {
    await transaction.putDocument(MEMBER_KEYS, nameOf(key), { sinceMs: key.issuedMs });
  }

  async recordIfNew(key: MemberKey): Promise<void> {
    if (this.#records.get(nameOf(key)) !== undefined) return;
    await this.#metadata.transact(this.#metadata.self.node, async (transaction) => await this.put(transaction, key));
  }
}

/** Part of the peer protocol: a replaced node recognises its revocation by this text. */
export function revocationMessage(node: string): string {
  return `${node} was replaced by a machine with a newer key`;
}

function nameOf({ node, keyFingerprint }: MemberKey): string {
  return `${node} ${keyFingerprint}`;
}
