/**
 * Counts failed logins in memory, and adds them once a minute to this node's replicated sum for the day, which the
 * audit log shows. An entry for each attempt would let an unauthenticated client fill the log.
 *
 * Expired bearer tokens and attempts that got 429 are not counted. Counts that could not be written, as after a restart
 * while a member is unreachable, are added to the day of their eventual write.
 */
import { FAILED_LOGIN_DAYS, FAILED_LOGINS, type FailedLoginSum } from "../../../shared/auth/failed-logins.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { DAY_MS } from "../../../shared/units.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { AuditLog } from "./audit-log.ts";

const FLUSH_INTERVAL_MS = 60_000;
const ACCOUNTS_STORED_MAX = 50;

/** Failed logins by account name. Unknown names are counted under `undefined`. */
type Counts = Map<string | undefined, number>;

type Deps = { readonly clock: Clock; readonly metadata: Metadata; readonly auditLog: Pick<AuditLog, "isWritable"> };

export class FailedLogins {
  readonly #deps: Deps;
  #unwritten: Counts = new Map();
  #dueMs = Number.NEGATIVE_INFINITY;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** `account` must be a constant or the name of an existing account, never what a client typed. */
  count(account: string | undefined): void {
    add(this.#unwritten, account, 1);
  }

  async writeIfDue(): Promise<void> {
    if (this.#deps.clock.monotonicMs() >= this.#dueMs) await this.write();
  }

  /** Keeps the counts for later if this node cannot write now. */
  async write(): Promise<void> {
    const { clock, metadata, auditLog } = this.#deps;
    if (this.#unwritten.size === 0 || !auditLog.isWritable) return;
    const counts = this.#unwritten;
    this.#unwritten = new Map();
    this.#dueMs = clock.monotonicMs() + FLUSH_INTERVAL_MS;

    const day = Math.floor(clock.wallMs() / DAY_MS);
    const name = `${metadata.self.node} ${day % FAILED_LOGIN_DAYS}`;
    try {
      await metadata.transact(metadata.self.node, async (transaction) => {
        const { value } = await transaction.document(FAILED_LOGINS, name);
        const before = value?.day === day ? value : { day, count: 0, accounts: [] };
        await transaction.putDocument(FAILED_LOGINS, name, sumOf(before, counts));
      });
    } catch (cause) {
      for (const [account, count] of counts) add(this.#unwritten, account, count);
      if (!(cause instanceof RegistryError)) throw cause;
    }
  }
}

function add(counts: Counts, account: string | undefined, count: number): void {
  counts.set(account, (counts.get(account) ?? 0) + count);
}

function sumOf(before: FailedLoginSum, counts: Counts): FailedLoginSum {
  const all = new Map(counts);
  for (const { name, count } of before.accounts) add(all, name, count);
  const accounts = [...all]
    .flatMap(([name, count]) => (name === undefined ? [] : { name, count }))
    .toSorted((left, right) => right.count - left.count)
    .slice(0, ACCOUNTS_STORED_MAX);
  return { day: before.day, count: counts.values().reduce((sum, count) => sum + count, before.count), accounts };
}
