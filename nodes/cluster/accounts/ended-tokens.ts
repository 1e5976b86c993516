/**
 * Records the logout of a token or session, and erases the record after it has expired. A login by single sign-on is
 * stored itself, and `person-logins.ts` ends it.
 */

import {
  ENDED_TOKENS,
  ENDED_TOKENS_MAX,
  type EndedToken,
  type EndedTokenList,
  endedTokensIn,
} from "../../../shared/auth/ended-tokens.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { DocumentView } from "../../storage/documents/document-view.ts";
import type { AgeClock } from "../../storage/expiry/age-clock.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import type { WatchClock } from "../health/watch-clock.ts";

/** A record outlasts its token, for members whose clocks are behind, and for a session's last bearer token. */
const KEPT_AFTER_EXPIRY_MS = 60 * 60_000;
const ERASE_BATCH_SIZE = 100;

type Deps = {
  readonly metadata: Metadata;
  readonly ageClock: AgeClock;
  readonly watchClock: Pick<WatchClock, "clusterTime">;
};

export class EndedTokens {
  readonly #deps: Deps;
  readonly #view: DocumentView<EndedTokenList>;
  #revision = 0;

  private constructor(deps: Deps, view: DocumentView<EndedTokenList>) {
    this.#deps = deps;
    this.#view = view;
    view.onChange(() => {
      this.#revision += 1;
    });
  }

  static async open(deps: Deps): Promise<EndedTokens> {
    return new EndedTokens(deps, await DocumentView.open(deps.metadata, ENDED_TOKENS));
  }

  /** Grows whenever `has` may answer differently. */
  get revision(): number {
    return this.#revision;
  }

  has(identity: string, id: string | undefined): boolean {
    return id !== undefined && endedTokensIn(this.#view.get(identity)).some((token) => token.id === id);
  }

  /** Durable when it resolves. @throws {RegistryError} 409 if this `Caller.identity` has too many records. */
  async end(identity: string, { id, expiresMs }: Omit<EndedToken, "endedMs">): Promise<void> {
    const { metadata, ageClock } = this.#deps;
    const [account = identity] = identity.split(" ");
    await metadata.transact(account, async (transaction) => {
      await transaction.useDiskReserve();
      const others = (await this.#readUnexpired(transaction, identity)).filter((token) => token.id !== id);
      if (others.length >= ENDED_TOKENS_MAX) {
        const message = `${account} has already logged out of ${ENDED_TOKENS_MAX} recent logins, so this one cannot be ended`;
        const hint = "a new password, token or signing key ends all of them";
        throw new RegistryError("UNSUPPORTED", { hint }, { status: 409, message });
      }
      const tokens = [...others, { id, endedMs: ageClock.stampMs(), expiresMs }];
      await transaction.putDocument(ENDED_TOKENS, identity, { tokens });
    });
  }

  /** Erases some expired records, and reports whether there are more. */
  async eraseExpired(): Promise<boolean> {
    const { metadata } = this.#deps;
    const due = this.#view.all().filter((document) => endedTokensIn(document).some(this.#expiryPredicate()));
    if (due.length === 0) return false;
    await metadata.transact(metadata.self.node, async (transaction) => {
      for (const { name } of due.slice(0, ERASE_BATCH_SIZE)) {
        const tokens = await this.#readUnexpired(transaction, name);
        if (tokens.length === 0) await transaction.deleteDocument(ENDED_TOKENS, name);
        else await transaction.putDocument(ENDED_TOKENS, name, { tokens });
      }
    });
    return due.length > ERASE_BATCH_SIZE;
  }

  async #readUnexpired(transaction: Transaction, identity: string): Promise<EndedToken[]> {
    const isExpired = this.#expiryPredicate();
    return endedTokensIn(await transaction.document(ENDED_TOKENS, identity)).filter((token) => !isExpired(token));
  }

  /**
   * An erasure replicates, and would make the token valid at every node. `ageClock` resists a jump of this clock, but
   * in time believes it, so the token must have expired by the cluster's time too.
   */
  #expiryPredicate(): (token: EndedToken) => boolean {
    const ages = this.#deps.ageClock.now();
    const { wallMs } = this.#deps.watchClock.clusterTime();
    return ({ endedMs, expiresMs }) =>
      expiresMs + KEPT_AFTER_EXPIRY_MS <= wallMs && ages.hasAge(endedMs, expiresMs - endedMs + KEPT_AFTER_EXPIRY_MS);
  }
}
