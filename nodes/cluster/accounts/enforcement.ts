/**
 * Tracks whether this node enforces accounts (its phase), and whose (its trust domain: the nodes that share one set of
 * accounts). Both are stored, so a restart never opens the node to everybody again.
 *
 *   off      everybody may do everything
 *   pending  accounts are on, but revocations may not have arrived yet: nobody may do anything
 *   ready    this node has caught up once, and enforces the accounts that it knows
 *
 * A ready node becomes pending again only to join another trust domain, or while it waits after a restore. Accounts are on if the configuration, the
 * replicated signing key or a peer's handshake or refusal says so. The handshake comes before any data, so a new
 * node never serves images that it receives ahead of the key.
 */

import {
  ACCOUNTS,
  ADMIN,
  AUDIT_LOG,
  isProtected,
  SIGNING_KEY_NAME,
  SIGNING_KEYS,
  type StoredSigningKey,
} from "../../../shared/auth/account.ts";
import { ANONYMOUS } from "../../../shared/auth/caller.ts";
import { DOMAIN_NAME, DOMAINS, isDomainId, NO_DOMAIN, WAITING } from "../../../shared/auth/trust-domain.ts";
import { Listeners } from "../../../shared/collections/listeners.ts";
import type { NodeConfig } from "../../../shared/config/sections.ts";
import type { RegisterKey } from "../../../shared/crdt/register.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { NodeInfo } from "../../ports/peers.ts";
import { DocumentView } from "../../storage/documents/document-view.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { RestoredNode } from "../../storage/metadata/restored-node.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";

const PHASES = ["off", "pending", "ready"] as const;
export type AccountsPhase = (typeof PHASES)[number];

type Restored = Pick<RestoredNode, "isWaiting">;
type State = { readonly phase: AccountsPhase; readonly domain: string };

export class Enforcement {
  readonly keys: DocumentView<StoredSigningKey>;
  readonly #metadata: Metadata;
  readonly #restored: Restored;
  readonly #turnedOn = new AbortController();
  readonly #listeners = new Listeners();
  #domainLeft = new AbortController();
  #state: State;
  #stored: State | undefined;
  #hasLeftDomain = false;

  private constructor(metadata: Metadata, keys: DocumentView<StoredSigningKey>, state: State, restored: Restored) {
    this.#metadata = metadata;
    this.#restored = restored;
    this.keys = keys;
    this.#state = state;
    metadata.writeGate.expectAllowed = (key, actor) => this.#expectAllowed(key, actor);
  }

  static async open({ auth }: Pick<NodeConfig, "auth">, metadata: Metadata, restored: Restored): Promise<Enforcement> {
    const keys = await DocumentView.open(metadata, SIGNING_KEYS);
    const stored = PHASES[await metadata.reader.nodeState.accountsPhase()] ?? "pending";
    const storedDomain = (stored === "off" ? undefined : await metadata.reader.nodeState.trustDomain()) ?? NO_DOMAIN;
    const domain = stored === "ready" && !isDomainId(storedDomain) ? await legacyDomainId(metadata) : storedDomain;
    const enforcement = new Enforcement(metadata, keys, { phase: stored, domain }, restored);
    enforcement.#stored = { phase: stored, domain: storedDomain };
    if (auth !== undefined || stored !== "off" || keys.all().length > 0) enforcement.turnOn();
    keys.onChange(() => enforcement.turnOn());
    return enforcement;
  }

  get phase(): AccountsPhase {
    const { storedPhase } = this;
    return storedPhase === "ready" && this.#restored.isWaiting ? "pending" : storedPhase;
  }

  /** The phase apart from the wait after a restore, during which the node keeps its accounts and its trust domain. */
  get storedPhase(): AccountsPhase {
    return this.#state.phase === "off" && this.turnedOn.aborted ? "pending" : this.#state.phase;
  }

  /** Unlike `AuditLog.isWritable`, this holds also if the write would begin a new origin, as it may while a member is down. */
  get canWrite(): boolean {
    return this.phase === "ready" && this.#metadata.writeGate.isOpen && this.#metadata.fenceReason() === undefined;
  }

  get hasProtectedKey(): boolean {
    return this.keys.get(SIGNING_KEY_NAME)?.versions.some(({ value }) => isProtected(value)) === true;
  }

  get domain(): string {
    return this.#state.domain;
  }

  /** Aborts when `domain` changes. */
  get domainLeft(): AbortSignal {
    return this.#domainLeft.signal;
  }

  /** Whether this node, since its start, has left its trust domain in order to join another. */
  get hasLeftDomain(): boolean {
    return this.#hasLeftDomain;
  }

  readonly onDomainChanged = this.#listeners.add;

  get turnedOn(): AbortSignal {
    return this.#turnedOn.signal;
  }

  turnOn(): void {
    this.#turnedOn.abort(new RegistryError("UNSUPPORTED", undefined, { message: "accounts were turned on" }));
  }

  /** Stores the phase and domain in one transaction with `write`. They take effect once they are durable. */
  async store(
    phase = this.storedPhase,
    domain = this.domain,
    write?: (transaction: Transaction) => Promise<void>,
  ): Promise<void> {
    if (this.#stored?.phase === phase && this.#stored.domain === domain) return this.#setState(this.#stored);
    await this.#metadata.transact(this.#metadata.self.node, async (transaction) => {
      await write?.(transaction);
      transaction.putAccountsPhase(PHASES.indexOf(phase), domain);
    });
    this.#stored = { phase, domain };
    this.#setState(this.#stored);
  }

  /** Immediately rejects further writes from clients and peers. Resolves when in-flight writes are durable. */
  async isolate(): Promise<void> {
    this.#hasLeftDomain = true;
    this.#setState({ phase: "pending", domain: WAITING });
    await this.store();
  }

  #setState(state: State): void {
    const isNewDomain = state.domain !== this.domain;
    this.#state = state;
    if (!isNewDomain) return;
    const old = this.#domainLeft;
    this.#domainLeft = new AbortController();
    old.abort(new RegistryError("UNAVAILABLE", undefined, { message: "this node has changed its trust domain" }));
    this.#listeners.notify();
  }

  /** Refuses the write of a request that was authorized before accounts came on, or before the node left its domain. */
  #expectAllowed(key: RegisterKey, actor: string): void {
    const phase = this.storedPhase;
    if (phase === "off" || (phase === "ready" && actor !== ANONYMOUS)) return;
    const isKeyOrDomain = key.kind === "document" && [SIGNING_KEYS.name, DOMAINS.name].includes(key.collection);
    const isAdmin = key.kind === "document" && key.collection === ACCOUNTS.name && key.name === ADMIN;
    if ((isKeyOrDomain || isAdmin) && actor === this.#metadata.self.node) return;
    const message = "this node has met a cluster with accounts since the request began";
    throw new RegistryError("UNAVAILABLE", undefined, { message, retryAfterSeconds: 1 });
  }

  /** Adds the phase and the domain to this node's handshake. */
  announce(info: NodeInfo): NodeInfo {
    const { phase, domain } = this;
    return phase === "off" ? { ...info, domain } : { ...info, accounts: phase, domain };
  }
}

/** Derives the trust domain's ID from data of an older release. All nodes with that data get the same ID. */
export async function legacyDomainId({ reader, self }: Metadata): Promise<string> {
  const [named] = (await reader.document(DOMAINS, DOMAIN_NAME)).versions.flatMap(({ value }) => value ?? []);
  if (named !== undefined) return named.id;
  for await (const { name } of reader.documents(AUDIT_LOG)) return name;
  return self.nonce;
}
