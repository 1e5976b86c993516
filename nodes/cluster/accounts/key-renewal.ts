/**
 * Replaces the signing key without a command, in three cases:
 *
 * - A member has left. Its disk may be given away, so the key that it knew must sign nothing.
 * - The key is plain, and the last member has been upgraded. Earlier backups have that key.
 * - No reachable member has the key, as when its maker failed just after writing the record.
 *
 * Each is a state that every member sees, and not a step of a command, so no crash can skip the replacement. Concurrent
 * keys all verify, so several members may replace it at once. They rarely do, because all but one wait a little.
 * Pushes and sessions go on: see `known-tokens.ts`.
 */

import { isProtected } from "../../../shared/auth/account.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { askMembers } from "../membership/ask-members.ts";
import type { Membership } from "../membership/membership.ts";
import { otherMembers } from "../membership/other-members.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import { readBarrier } from "../replication/sync-barrier.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { Workers } from "../runtime/worker.ts";
import type { KeyRing } from "../secrets/key-ring.ts";
import type { AccountDirectory } from "./account-directory.ts";
import type { Enforcement } from "./enforcement.ts";
import type { SigningKeys } from "./signing-keys.ts";

/** How long the other members leave a replacement to the one whose name sorts first. */
const FALLBACK_DELAY_MS = 3_000;
const LOST_AFTER_MS = 10_000;
/** How long after a key's record has arrived logins wait for the key. */
const FETCH_WAIT_MS = 2_000;
const FETCH_POLL_MS = 5;
const POLL_MS = 500;
const PEER_TIMEOUT_MS = 2_000;

const UPGRADED = "every member is upgraded";

/** `reason` goes to the audit log. */
type Need = { readonly reason: string; readonly delayMs: number };

type Deps = Pick<Ports, "clock" | "timers"> & {
  readonly isRescue: boolean;
  readonly metadata: Metadata;
  readonly membership: Membership;
  readonly directory: PeerDirectory;
  readonly enforcement: Pick<Enforcement, "phase" | "keys" | "canWrite">;
  readonly keyRing: Pick<KeyRing, "get">;
  readonly accounts: Pick<AccountDirectory, "current">;
  readonly signingKeys: SigningKeys;
  readonly workers: Workers;
};

export class KeyRenewal {
  readonly #deps: Deps;
  readonly #changed = new Notifier();
  /** A key of an earlier release records no leaves. Only later ones count then, so that an upgrade rotates once. */
  readonly #departedAtStart: Readonly<Record<string, number>>;
  #need: (Need & { readonly sinceMs: number }) | undefined;
  #lackedSinceMs: number | undefined;

  constructor(deps: Deps) {
    this.#deps = deps;
    this.#departedAtStart = deps.signingKeys.departed();
  }

  addWorker(): void {
    const { workers, timers, enforcement, membership, directory } = this.#deps;
    enforcement.keys.onChange(() => {
      [this.#need, this.#lackedSinceMs] = [undefined, undefined];
      this.#changed.notify();
    });
    for (const source of [membership, directory]) source.onChanged(() => this.#changed.notify());
    workers.add({
      name: "key-renewal",
      work: async (signal) => await this.#step(signal).then(() => "idle"),
      waitForWork: async (signal) =>
        await (this.#findNeed() === undefined
          ? this.#changed.next(signal)
          : this.#changed.nextWithin(timers, POLL_MS, signal)),
    });
  }

  /** Waits briefly for a key whose record has just arrived, so that its tokens are not refused meanwhile. */
  async awaitKeys(): Promise<void> {
    const { clock, timers, enforcement } = this.#deps;
    while (enforcement.phase === "ready" && this.#lacksKey()) {
      this.#lackedSinceMs ??= clock.monotonicMs();
      if (clock.monotonicMs() - this.#lackedSinceMs >= FETCH_WAIT_MS) return;
      await timers.sleep(FETCH_POLL_MS);
    }
  }

  /** Replaces the key at once if a member that has left knew it. */
  async renewAfterLeave(): Promise<void> {
    const need = this.#leaveNeed();
    if (need === undefined || !this.#deps.enforcement.canWrite) return;
    await this.#renew(need).catch((cause: unknown) => {
      // The leave stands, and a member that can write replaces the key.
      if (!(cause instanceof RegistryError)) throw cause;
    });
  }

  async #step(signal: AbortSignal): Promise<void> {
    const { clock, metadata, directory, membership } = this.#deps;
    const need = this.#deps.enforcement.canWrite ? this.#findNeed() : undefined;
    if (need?.reason !== this.#need?.reason) this.#need = need && { ...need, sinceMs: clock.monotonicMs() };
    if (this.#need === undefined) return;

    const isAlone = otherMembers(directory, membership).length === 0;
    const isFirst = directory
      .reachable()
      .every(({ nodeInfo: { node } }) => metadata.self.node < node || !membership.isMember(node));
    const { sinceMs, delayMs, reason } = this.#need;
    if (!isAlone && clock.monotonicMs() < sinceMs + delayMs + (isFirst ? 0 : FALLBACK_DELAY_MS)) return;
    if (reason === UPGRADED && !isAlone && !(await this.#completeMemberList(signal))) return;
    // A node that has just returned may lack the replacement that another has made. A leave waits for nobody.
    if (this.#leaveNeed() === undefined) await readBarrier(this.#deps, PEER_TIMEOUT_MS, signal);
    await this.#renew({ reason, delayMs });
  }

  async #renew({ reason }: Need): Promise<void> {
    const { metadata, signingKeys } = this.#deps;
    await metadata.transact(metadata.self.node, async (transaction) => {
      // A peer's replacement may have arrived while this one waited for its turn.
      if (this.#findNeed()?.reason === reason) await signingKeys.renew(transaction, reason);
    });
  }

  #findNeed(): Need | undefined {
    const { accounts, signingKeys } = this.#deps;
    const leave = this.#leaveNeed();
    if (leave !== undefined) return leave;
    const isPlain = !accounts.current.keyRecords.every(isProtected);
    if (isPlain && signingKeys.canProtect) return { reason: UPGRADED, delayMs: 0 };
    return this.#lacksKey() ? { reason: "no reachable member has the key", delayMs: LOST_AFTER_MS } : undefined;
  }

  #leaveNeed(): Need | undefined {
    const { accounts, signingKeys, membership } = this.#deps;
    if (membership.hasLeft) return undefined;
    const [node] =
      Object.entries(signingKeys.departed()).find(([name, incarnation]) =>
        accounts.current.keyRecords.some(
          ({ departed = this.#departedAtStart }) => (departed[name] ?? -1) < incarnation,
        ),
      ) ?? [];
    return node === undefined ? undefined : { reason: `${node} has left`, delayMs: 0 };
  }

  #lacksKey(): boolean {
    const { accounts, keyRing, membership, isRescue } = this.#deps;
    const isLacking = accounts.current.keyRecords.some((key) => isProtected(key) && !keyRing.get(key.clusterKey));
    return isLacking && !isRescue && !membership.hasLeft;
  }

  /**
   * A node that has just joined may not know every member yet, and a protected key would shut out one of an earlier
   * release. Returns false if no member has answered.
   */
  async #completeMemberList(signal: AbortSignal): Promise<boolean> {
    const { membership } = this.#deps;
    const { answers } = await askMembers(
      this.#deps,
      { timeoutMs: PEER_TIMEOUT_MS, signal },
      async (link, end) => await link.compareMembers({ digest: membership.digest(), news: [] }, end),
    );
    for (const [node, list] of answers) if (list !== undefined) membership.receiveGossip(node, list);
    return answers.size > 0;
  }
}
