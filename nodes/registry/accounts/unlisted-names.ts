/**
 * Ends the grants and groups of a name that an htpasswd file or the `oidc` section has dropped, so that the next user of that name
 * inherits nothing. It waits first, because a file is empty for a moment while it is rewritten, and a line may be
 * moving from one node to another. Every member watches, because the one that dropped the name may stop.
 */
import { GROUP_MEMBERS, groupMemberName } from "../../../shared/auth/local-group.ts";
import { DROPPED_NAMES, NAME_REMOVALS, seenRemovals } from "../../../shared/auth/removal.ts";
import { isBelievedAlive } from "../../../shared/cluster/member.ts";
import type { Accounts } from "../../cluster/accounts.ts";
import type { Membership } from "../../cluster/membership/membership.ts";
import { pause } from "../../cluster/runtime/deadline.ts";
import { Notifier } from "../../cluster/runtime/notifier.ts";
import type { Progress, Worker } from "../../cluster/runtime/worker.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { revokeAll } from "./revoke-all.ts";

const GRACE_MS = 10_000;
/** Members take turns in the order of their names, so that usually only one writes, and audits, the removal. */
const TURN_MS = 2_000;
const TURNS_MAX = 2;
const POLL_MS = 500;
const NAMES_PER_STEP_MAX = 50;

type Deps = Pick<Ports, "clock" | "timers"> & {
  readonly metadata: Metadata;
  readonly accounts: Accounts;
  readonly membership: Pick<Membership, "members">;
};

export class UnlistedNames implements Worker {
  readonly name = "unlisted-names";
  readonly #deps: Deps;
  readonly #changed = new Notifier();
  /** Since when each name has been unlisted, on the monotonic clock. */
  #sinceMs = new Map<string, number>();

  constructor(deps: Deps) {
    this.#deps = deps;
    deps.accounts.directory.onInvalidated(() => this.#changed.notify());
  }

  /** It pauses in any case, so that a burst of changes causes one step. */
  async waitForWork(signal: AbortSignal): Promise<void> {
    if (this.#sinceMs.size === 0) await this.#changed.next(signal);
    await pause(this.#deps.timers, POLL_MS, signal);
  }

  async work(): Promise<Progress> {
    const { accounts, clock } = this.#deps;
    const nowMs = clock.monotonicMs();
    const unlisted = accounts.directory.unlistedNames();
    // A node that cannot write may be catching up, or be no member, so its time does not count.
    const earlier = accounts.auditLog.isWritable ? this.#sinceMs : undefined;
    this.#sinceMs = new Map(unlisted.values().map((name) => [name, earlier?.get(name) ?? nowMs]));
    const waitMs = this.#waitMs();
    const due = [...this.#sinceMs].flatMap(([name, sinceMs]) => (nowMs - sinceMs >= waitMs ? name : []));
    if (due.length > 0) await this.#remove(due.slice(0, NAMES_PER_STEP_MAX));
    return due.length > NAMES_PER_STEP_MAX ? "busy" : "idle";
  }

  #waitMs(): number {
    const { membership, metadata } = this.#deps;
    const ahead = membership
      .members()
      .filter(({ node, status }) => isBelievedAlive(status) && node < metadata.self.node);
    return GRACE_MS + Math.min(ahead.length, TURNS_MAX) * TURN_MS;
  }

  async #remove(names: readonly string[]): Promise<void> {
    const { metadata, accounts } = this.#deps;
    await metadata.transact(metadata.self.node, async (transaction) => {
      // Checked again in the writer's turn, because a name may have come back meanwhile.
      const unlisted = accounts.directory.unlistedNames();
      const { rights } = accounts.directory.current;
      for (const name of names.filter((one) => unlisted.has(one))) {
        const after = seenRemovals(await transaction.document(NAME_REMOVALS, name), undefined);
        await transaction.putDocument(NAME_REMOVALS, name, { after, hidden: [] });
        await transaction.deleteDocument(DROPPED_NAMES, name);
        // The documents go too, for the nodes and backups that know no `NAME_REMOVALS`.
        await revokeAll(transaction, name);
        for (const group of rights.groupsOf(name)) {
          await transaction.deleteDocument(GROUP_MEMBERS, groupMemberName(group, name));
        }
        const detail = "no htpasswd file or OIDC rule has this name any more";
        await accounts.auditLog.append(transaction, { action: "user.remove", subject: name, detail });
      }
    });
  }
}
