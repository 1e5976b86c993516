/**
 * Makes and rotates the key that signs tokens, and keeps it from removed machines: see `shared/auth/key-exclusions.ts`.
 *
 * A key is *protected* if its record names a cluster key, which no backup has. While a member runs a release that
 * cannot fetch those, keys are *plain*: the record has the secret itself.
 */

import { isProtected, SIGNING_KEY_NAME, SIGNING_KEYS, type StoredSigningKey } from "../../../shared/auth/account.ts";
import {
  exclusionsOf,
  haveDifferentExclusions,
  highestByName,
  type KeyExclusions,
} from "../../../shared/auth/key-exclusions.ts";
import { keptKeyIds } from "../../../shared/auth/known-tokens.ts";
import { defined } from "../../../shared/defined.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Random } from "../../ports/random.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { RestoredNode } from "../../storage/metadata/restored-node.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import type { Membership } from "../membership/membership.ts";
import { outdatedMembers } from "../membership/outdated-members.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import { detach } from "../runtime/deadline.ts";
import type { KeyRing } from "../secrets/key-ring.ts";
import type { Secrets } from "../secrets/secrets.ts";
import type { AccountDirectory } from "./account-directory.ts";
import type { AuditLog } from "./audit-log.ts";
import type { Enforcement } from "./enforcement.ts";
import { newKeyId, newPlainKey } from "./readable-keys.ts";

/** A session ends after this many renewals, however long it was meant to last. */
const KEPT_KEYS_MAX = 64;

type Deps = {
  readonly random: Random;
  readonly metadata: Metadata;
  readonly membership: Pick<Membership, "evictions" | "raiseEvictions" | "members">;
  readonly directory: Pick<PeerDirectory, "peers">;
  readonly enforcement: Pick<Enforcement, "keys">;
  readonly restored: Pick<RestoredNode, "excludes">;
  readonly keyRing: Pick<KeyRing, "create" | "discard" | "flush">;
  readonly secrets: Pick<Secrets, "stolenMachines" | "onStolenChanged">;
  readonly accounts: Pick<AccountDirectory, "current">;
  readonly auditLog: Pick<AuditLog, "append" | "isWritable">;
};

export class SigningKeys {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
    const applyEvictions = (): void => deps.membership.raiseEvictions(this.exclusions().evictions);
    applyEvictions();
    this.onChange(applyEvictions);
  }

  /** The machines that this node must refuse, because it may hold a key that they must not learn. */
  exclusions(): KeyExclusions {
    const { enforcement, restored, secrets } = this.#deps;
    const versions = enforcement.keys.get(SIGNING_KEY_NAME)?.versions ?? [];
    return exclusionsOf([...versions.map(({ value }) => value), restored, { excludes: secrets.stolenMachines() }]);
  }

  onChange(listener: () => void): void {
    this.#deps.enforcement.keys.onChange(listener);
    this.#deps.secrets.onStolenChanged(listener);
  }

  /** Writes the key with which accounts begin. */
  async createFirst(transaction: Transaction): Promise<void> {
    await transaction.putDocument(SIGNING_KEYS, SIGNING_KEY_NAME, await this.#newKey([]));
  }

  /** Replaces all keys by one that excludes the evicted nodes, and what `memberKeys` and `evictions` add. Returns its ID. */
  async rotate(
    transaction: Transaction,
    memberKeys: KeyExclusions["memberKeys"] = {},
    evictions: KeyExclusions["evictions"] = {},
  ): Promise<string> {
    return await this.#replace(transaction, { evictions, memberKeys });
  }

  /** Like `rotate`, but the tokens that members know stay valid. The audit log gets the `reason`. */
  async renew(transaction: Transaction, reason: string): Promise<void> {
    await this.#replace(transaction, exclusionsOf([]), reason);
  }

  /**
   * All concurrent keys verify tokens, and a removed machine may know one that was made across a partition. Several
   * nodes may rotate here at once. Their keys then have equal exclusions, which ends the rotations.
   */
  async rotateIfExposed(): Promise<void> {
    const { accounts, auditLog, metadata } = this.#deps;
    if (!auditLog.isWritable || !haveDifferentExclusions(accounts.current.keyRecords)) return;
    await metadata.transact(metadata.self.node, async (transaction) => await this.rotate(transaction));
  }

  /** Whether every member can fetch a protected key. */
  get canProtect(): boolean {
    return outdatedMembers(this.#deps).length === 0;
  }

  /** The members that have left, each with its incarnation, which is higher at its next leave. */
  departed(): Record<string, number> {
    const left = this.#deps.membership.members().filter(({ status }) => status === "left");
    return Object.fromEntries(left.map(({ node, incarnation }) => [node, incarnation]));
  }

  async #replace(transaction: Transaction, added: KeyExclusions, reason?: string): Promise<string> {
    const { membership, auditLog, accounts } = this.#deps;
    const { versions } = await transaction.document(SIGNING_KEYS, SIGNING_KEY_NAME);
    const replaced = versions.flatMap(({ value }) => value ?? []);
    const evicted = { evictions: membership.evictions(), memberKeys: {} };
    const excludes = exclusionsOf([...replaced, { excludes: evicted }, { excludes: added }]);
    // A key that an admitted node has brought from its own trust domain was never valid here.
    const valid = replaced.filter(({ id }) => accounts.current.keyRecords.some((key) => key.id === id));
    const keeps = [...valid.map(({ id }) => id), ...keptKeyIds(valid)].slice(0, KEPT_KEYS_MAX);
    const key = { ...(await this.#newKey(replaced)), excludes, ...(reason !== undefined && { keeps }) };
    await transaction.putDocument(SIGNING_KEYS, SIGNING_KEY_NAME, key);
    await auditLog.append(transaction, { action: "key.rotate", subject: key.id, ...defined({ detail: reason }) });
    return key.id;
  }

  /** Keys never become plain again, also if a node of an earlier release is admitted. It has to be upgraded first. */
  async #newKey(replaced: readonly StoredSigningKey[]): Promise<StoredSigningKey> {
    const { random, keyRing, metadata } = this.#deps;
    const recorded = replaced.map((key) => key.departed ?? {});
    const departed = highestByName([...recorded, this.departed()]);
    if (!this.canProtect && !replaced.some(isProtected)) return { ...newPlainKey(random), departed };

    const { id: clusterKey } = keyRing.create();
    // The transaction is the caller's, and may yet fail.
    detach(metadata.settled().finally(() => keyRing.discard(clusterKey)));
    // An eviction must work on a full disk. The key is then in memory, and the ring goes on trying to store it.
    await keyRing.flush().catch((cause: unknown) => {
      if (!(cause instanceof RegistryError)) throw cause;
    });
    return { id: newKeyId(random), clusterKey, departed };
  }
}
