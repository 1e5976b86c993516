/**
 * Delays a new token until other nodes would accept it. A token depends on replicated records: the signing key, the
 * account, and for single sign-on the login itself. The node waits until all live members have applied its own writes
 * of those records, so that a login survives its failure. It waits until its neighbours have applied those of other
 * nodes, because a load balancer sends the token to any of them. On timeout the token is issued anyway, because a
 * partitioned node must still log people in. Only a recent write is waited for, and only once, so the usual token
 * costs no call to a peer.
 */
import type { Origin } from "../../../shared/cluster/identity.ts";
import type { Dot } from "../../../shared/crdt/version-vector.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { hasReceived } from "../membership/has-received.ts";
import type { Membership } from "../membership/membership.ts";
import { otherMembers } from "../membership/other-members.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import type { KeyRing } from "../secrets/key-ring.ts";
import type { AccountDirectory, AccountSnapshot } from "./account-directory.ts";
import type { AuditLog } from "./audit-log.ts";
import type { Enforcement } from "./enforcement.ts";

/** The worker of `../accounts.ts` publishes this node's htpasswd users and OIDC rules once a second. */
const PUBLICATION_WAIT_MS = 1_500;
const PUBLICATION_POLL_MS = 50;
/** Older writes have had time to replicate. Checking them would delay a region's first tokens if another hangs. */
const RECENT_MS = 5_000;

type Deps = Pick<Ports, "clock" | "timers"> & {
  readonly metadata: Pick<Metadata, "self">;
  readonly directory: Pick<PeerDirectory, "peer" | "peers">;
  readonly membership: Pick<Membership, "members">;
  readonly accounts: Pick<AccountDirectory, "current" | "unpublishedProviders" | "onChange">;
  readonly enforcement: Pick<Enforcement, "keys">;
  readonly keyRing: Pick<KeyRing, "awaitStored">;
  readonly auditLog: Pick<AuditLog, "isWritable">;
};

/** `appliedMs` is monotonic, and this node's own: a write from before a partition is new when that heals. */
type Change = { readonly dot: Dot; readonly appliedMs: number; delivery?: Promise<void> };

export class LoginReplication {
  readonly #deps: Deps;
  readonly #latestChanges = new Map<Origin, Change>();
  #keyChangedMs = Number.NEGATIVE_INFINITY;
  #publication: { readonly of: AccountSnapshot; readonly ended: Promise<void> } | undefined;

  constructor(deps: Deps) {
    this.#deps = deps;
    deps.enforcement.keys.onChange(() => {
      this.#keyChangedMs = deps.clock.monotonicMs();
    });
    deps.accounts.onChange((dot) => {
      if (dot.seq <= (this.#latestChanges.get(dot.origin)?.dot.seq ?? 0)) return;
      this.#latestChanges.set(dot.origin, { dot, appliedMs: deps.clock.monotonicMs() });
    });
  }

  /**
   * The caller chooses the signing key before this call, so that a `rotate-key` during the wait invalidates the token.
   * `record` identifies the ops that stored an SSO login. Other logins do not wait for them.
   */
  async wait(record: readonly Dot[] = []): Promise<void> {
    await Promise.all([this.#awaitAccounts(), record.length === 0 || this.#awaitPeers(record)]);
  }

  async #awaitAccounts(): Promise<void> {
    const { accounts, clock } = this.#deps;
    const snapshot = accounts.current;
    if (this.#publication?.of !== snapshot) this.#publication = { of: snapshot, ended: this.#awaitPublication() };
    await this.#publication.ended;

    const recent = this.#latestChanges.values().filter(({ appliedMs }) => clock.monotonicMs() - appliedMs <= RECENT_MS);
    await Promise.all(recent.map(async (change) => await (change.delivery ??= this.#awaitPeers([change.dot]))));
  }

  /** A node accepts the users of its own files a moment before it has published them to its peers. */
  async #awaitPublication(): Promise<void> {
    const { accounts, auditLog, timers } = this.#deps;
    for (let waitedMs = 0; waitedMs < PUBLICATION_WAIT_MS; waitedMs += PUBLICATION_POLL_MS) {
      if (!auditLog.isWritable || accounts.unpublishedProviders() === undefined) return;
      await timers.sleep(PUBLICATION_POLL_MS);
    }
  }

  /** Polls unreachable members too, because a member may count as unreachable after a short delay. */
  async #awaitPeers(dots: readonly Dot[]): Promise<void> {
    const { directory, membership, metadata, timers } = this.#deps;
    const dead = new Set(membership.members().flatMap(({ node, status }) => (status === "dead" ? [node] : [])));
    const isOwn = dots.some(({ origin }) => origin === metadata.self.origin);
    const awaited = otherMembers(directory, membership).filter(
      ({ node, region }) => !dead.has(node) && (isOwn || region === metadata.self.region),
    );
    const { accounts, clock, keyRing } = this.#deps;
    const isKeyNew = clock.monotonicMs() - this.#keyChangedMs <= RECENT_MS;
    const newKeys = isKeyNew ? accounts.current.keyRecords.flatMap(({ clusterKey }) => clusterKey ?? []) : [];
    await Promise.all(
      awaited.map(async ({ node }) => {
        // A peer fetches a protected key once it has the record.
        const hasRecords = await hasReceived(timers, directory.peer(node), dots);
        if (hasRecords) await keyRing.awaitStored(directory.peer(node), newKeys);
      }),
    );
  }
}
