/**
 * Lets pushes and sessions outlast a replacement of the signing key that nobody has asked for (`key-renewal.ts`).
 *
 * A grace period for the old key would let its holder sign new tokens. So the old key verifies nothing, and a token
 * stays valid only if a member has *known* it before: it has issued or accepted that very token. Each member remembers
 * the hashes of those, and publishes them when the key is replaced. Sessions outlast restarts, so their hashes are
 * published soon after the login. A token that nobody remembers ends, as all do after `rotate-key` or an eviction.
 */

import { LRUCache } from "lru-cache";
import { isProtected } from "../../../shared/auth/account.ts";
import { honouredKeyIds, KNOWN_TOKENS, keptKeyIds, type TokenHashes } from "../../../shared/auth/known-tokens.ts";
import { hashSecret } from "../../../shared/auth/secret-hash.ts";
import { DOCUMENT_BYTES_MAX } from "../../../shared/crdt/document.ts";
import { invariant } from "../../../shared/invariant.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import { DocumentView } from "../../storage/documents/document-view.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { Workers } from "../runtime/worker.ts";
import type { AccountDirectory } from "./account-directory.ts";
import type { Enforcement } from "./enforcement.ts";

/** Of each kind. The kinds are apart, so that a flood of bearer tokens displaces no session. */
const TOKENS_MAX = 2_000;
const ENTRY_BYTES_MAX = 62;
invariant(2 * TOKENS_MAX * ENTRY_BYTES_MAX < DOCUMENT_BYTES_MAX, "a node's hashes fit into one document");

/** The life of a bearer token, with room for the clocks' differences. */
const SHORT_MS_MAX = 65 * 60_000;
/** Each publication rewrites the whole document. */
const SESSION_PERIOD_MS = 60_000;
/** How long after a replacement a token may wait for another member to vouch for it. */
const ARRIVAL_WAIT_MS = 3_000;
const ARRIVAL_POLL_MS = 20;
const RETRY_MS = 1_000;

type Token = { readonly keyId: string; readonly expiresMs: number };

type Deps = Pick<Ports, "clock" | "timers"> & {
  readonly metadata: Metadata;
  readonly enforcement: Pick<Enforcement, "keys" | "canWrite">;
  readonly accounts: Pick<AccountDirectory, "current">;
  readonly workers: Workers;
  readonly isRescue: boolean;
};

export class KnownTokens {
  readonly #deps: Deps;
  readonly #published: DocumentView<TokenHashes>;
  /** What this node has yet to publish, by hash. */
  readonly #unpublished = {
    short: new LRUCache<string, Token>({ max: TOKENS_MAX }),
    long: new LRUCache<string, Token>({ max: TOKENS_MAX }),
  };
  readonly #mayBeDue = new Notifier();
  #replacedMs = Number.NEGATIVE_INFINITY;
  #publishedMs = Number.NEGATIVE_INFINITY;

  private constructor(deps: Deps, published: DocumentView<TokenHashes>) {
    this.#deps = deps;
    this.#published = published;
    deps.enforcement.keys.onChange(() => {
      this.#replacedMs = deps.clock.monotonicMs();
      this.#mayBeDue.notify();
    });
  }

  static async open(deps: Deps): Promise<KnownTokens> {
    return new KnownTokens(deps, await DocumentView.open(deps.metadata, KNOWN_TOKENS));
  }

  addWorker(): void {
    const { workers, timers } = this.#deps;
    workers.add({
      name: "known-tokens",
      work: async () => await this.#publishIfDue().then(() => "idle"),
      waitForWork: async (signal) =>
        await (this.#unpublished.long.size > 0 || this.#hasKept()
          ? this.#mayBeDue.nextWithin(timers, RETRY_MS, signal)
          : this.#mayBeDue.next(signal)),
    });
  }

  noteIssued(text: string, token: Token): void {
    const hash = hashSecret(text);
    if (this.#isPublished(hash)) return;
    const isLong = this.#isLong(token);
    this.#unpublished[isLong ? "long" : "short"].set(hash, token);
    if (isLong || this.isKept(token.keyId)) this.#mayBeDue.notify();
  }

  /**
   * Notes a token whose signature is right, and returns whether it now counts as known. Anybody with a backup may have
   * signed with a plain key, so of its tokens only those count that a running push or pull can have.
   */
  noteAccepted(text: string, token: Token, isScoped: boolean): boolean {
    const key = this.#deps.accounts.current.keyRecords.find(({ id }) => id === token.keyId);
    if (key === undefined || (!isProtected(key) && (!isScoped || this.#isLong(token)))) return false;
    this.noteIssued(text, token);
    return true;
  }

  /** Whether the known tokens of a key that this node lacks are valid. A rescue node lacks the current ones too. */
  isKept(keyId: string): boolean {
    const { accounts, isRescue } = this.#deps;
    return (isRescue ? honouredKeyIds : keptKeyIds)(accounts.current.keyRecords).includes(keyId);
  }

  /** Whether a member vouches for a token of a replaced key. */
  async vouchesFor(text: string, keyId: string): Promise<boolean> {
    const { clock, timers } = this.#deps;
    const hash = hashSecret(text);
    while (this.isKept(keyId)) {
      if (Object.values(this.#unpublished).some((tokens) => tokens.has(hash)) || this.#isPublished(hash)) return true;
      if (clock.monotonicMs() >= this.#replacedMs + ARRIVAL_WAIT_MS) break;
      await timers.sleep(ARRIVAL_POLL_MS);
    }
    return false;
  }

  /** Publishes all that this node knows, before it leaves. A node that cannot write must still leave. */
  async handOver(): Promise<void> {
    if (!this.#deps.enforcement.canWrite) return;
    await this.#publish(() => true).catch((cause: unknown) => {
      if (!(cause instanceof RegistryError)) throw cause;
    });
  }

  #isLong({ expiresMs }: Token): boolean {
    return expiresMs > this.#deps.clock.wallMs() + SHORT_MS_MAX;
  }

  #isPublished(hash: string): boolean {
    return this.#published
      .all()
      .flatMap(({ versions }) => versions)
      .some(
        ({ value }) => value !== undefined && (Object.hasOwn(value.short, hash) || Object.hasOwn(value.long, hash)),
      );
  }

  #hasKept(): boolean {
    const kept = keptKeyIds(this.#deps.accounts.current.keyRecords);
    return Object.values(this.#unpublished).some((tokens) => tokens.find(({ keyId }) => kept.includes(keyId)));
  }

  async #publishIfDue(): Promise<void> {
    const { clock, enforcement } = this.#deps;
    const areSessionsDue =
      this.#unpublished.long.size > 0 && clock.monotonicMs() >= this.#publishedMs + SESSION_PERIOD_MS;
    if (enforcement.canWrite && (areSessionsDue || this.#hasKept())) {
      await this.#publish(({ keyId }) => this.isKept(keyId));
    }
  }

  /** Publishes the sessions, and the short-lived tokens for which `isDue` holds. */
  async #publish(isDue: (token: Token) => boolean): Promise<void> {
    const { clock, metadata } = this.#deps;
    const { short, long } = this.#unpublished;
    const added = { short: [...short].filter(([, token]) => isDue(token)), long: [...long] };
    if (added.short.length + added.long.length === 0) return;
    const { node } = metadata.self;
    await metadata.transact(node, async (transaction) => {
      const { versions } = await transaction.document(KNOWN_TOKENS, node);
      const merge = (kind: keyof TokenHashes): Record<string, number> => {
        const all = [
          ...versions.flatMap(({ value }) => Object.entries(value?.[kind] ?? {})),
          ...added[kind].map(([hash, { expiresMs }]) => [hash, Math.ceil(expiresMs)] as const),
        ];
        return Object.fromEntries(all.filter(([, expiresMs]) => expiresMs > clock.wallMs()).slice(-TOKENS_MAX));
      };
      await transaction.putDocument(KNOWN_TOKENS, node, { short: merge("short"), long: merge("long") });
    });
    this.#publishedMs = clock.monotonicMs();
    for (const [hash] of added.short) short.delete(hash);
    for (const [hash] of added.long) long.delete(hash);
  }
}
