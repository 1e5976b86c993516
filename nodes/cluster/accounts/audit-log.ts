/**
 * Writes and lists the audit log: the replicated record of administrative changes, and of image deletes and rollbacks.
 * Nothing is recorded while accounts are off. An entry is written in the transaction of its change where there is one.
 * Other entries wait in memory while this node cannot write. The list also has the daily totals of `failed-logins.ts`.
 */

import { AUDIT_LOG, type AuditEntry, IMAGE_AUDIT_LOG } from "../../../shared/auth/account.ts";
import { accountsOfEntry, repositoriesOfEntry } from "../../../shared/auth/audit-subjects.ts";
import { FAILED_LOGINS, type FailedLoginSum } from "../../../shared/auth/failed-logins.ts";
import { isWithin } from "../../../shared/auth/permissions.ts";
import type { Collection, DocumentVersion } from "../../../shared/crdt/document.ts";
import { DRILLS, firstEndOf } from "../../../shared/crdt/drills.ts";
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { withoutMarks } from "../../../shared/crdt/pending-releases.ts";
import type { Version } from "../../../shared/crdt/register.ts";
import type { Glob } from "../../../shared/glob/glob.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { isRepositoryName } from "../../../shared/oci/reference.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Page } from "../../storage/reader/lists.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import type { Enforcement } from "./enforcement.ts";

const ACCOUNTS_SHOWN_MAX = 10;
/** How far an entry's hybrid timestamp, which other nodes can advance, may be from the wall clock time in its ID. */
const ID_SKEW_MS = 24 * 60 * 60 * 1000;

export type AuditRecord = AuditEntry &
  Pick<Version, "hlc" | "author"> & {
    readonly id: string /** The accounts that it is about, if its text may not name them all. */;
    readonly accounts?: readonly string[];
  };

type AuditFilter = {
  /** Matches the full name, case-insensitively. */
  readonly actor?: string | undefined;
  /** Such as `user.add`, or `user` for all that begin with `user.`. */
  readonly action?: string | undefined;
  /** The account or `group:NAME` that an entry is about, matched like `actor`. */
  readonly account?: string | undefined;
  /** The repositories that an entry is about. A grant on a wider glob is about them too. */
  readonly repository?: Glob | undefined;
  /** Limits the list to entries about a repository or glob for which this is true. */
  readonly isVisible?: ((repositories: string) => boolean) | undefined;
  readonly excludesImages?: boolean;
  /** Unix times. `sinceMs` is inclusive, `untilMs` exclusive. */
  readonly sinceMs?: number | undefined;
  readonly untilMs?: number | undefined;
};

type Deps = Pick<Ports, "clock" | "telemetry"> & {
  readonly metadata: Metadata;
  readonly enforcement: Pick<Enforcement, "phase">;
};

export class AuditLog {
  readonly #deps: Deps;
  readonly #unwritten: { readonly actor: string; readonly entry: AuditEntry }[] = [];
  #sequence = 0;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Whether an entry can be written without blocking, using reserved disk space, or starting a new origin. */
  get isWritable(): boolean {
    const { metadata, enforcement } = this.#deps;
    const { isOpen: isUnblocked, isDeferring } = metadata.writeGate;
    return enforcement.phase === "ready" && isUnblocked && !isDeferring && metadata.fenceReason() === undefined;
  }

  /** Records a change in the transaction that makes it. */
  async append(transaction: Transaction, entry: AuditEntry): Promise<void> {
    const { clock, metadata, enforcement } = this.#deps;
    if (enforcement.phase === "off") return;
    this.#sequence += 1;
    const { origin, boot } = metadata.self;
    const id = [toSortKey(Math.floor(clock.wallMs())), origin, boot, toSortKey(this.#sequence)].join("-");
    await transaction.putDocument(collectionOf(entry.action), id, entry);
  }

  /** Like `append`, for a delete, which must work on a full disk. Call it before the delete's own writes. */
  async appendDelete(transaction: Transaction, entry: AuditEntry): Promise<void> {
    if (this.#deps.enforcement.phase === "off") return;
    await transaction.useDiskReserve();
    await this.append(transaction, entry);
  }

  /** Records a change in a separate transaction. Queues the entry on failure, so member eviction still works. */
  async record(actor: string, entry: AuditEntry): Promise<void> {
    if (this.#deps.enforcement.phase === "off") return;
    if (!(await this.#tryWrite(actor, entry))) this.#postpone(actor, entry);
  }

  /** Records an action that changes nothing, such as a backup, and so must work at a node that cannot write. */
  async recordRead(actor: string, entry: Omit<AuditEntry, "detail">): Promise<void> {
    const { clock, enforcement } = this.#deps;
    if (enforcement.phase === "off") return;
    const detail = `at ${new Date(clock.wallMs()).toISOString()}`;
    if (!this.isWritable || !(await this.#tryWrite(actor, entry))) this.#postpone(actor, { ...entry, detail });
  }

  async retry(): Promise<void> {
    const { metadata } = this.#deps;
    if (!metadata.writeGate.isOpen || metadata.fenceReason() !== undefined) return;
    for (const waiting of this.#unwritten.splice(0)) {
      if (!(await this.#tryWrite(waiting.actor, waiting.entry))) this.#unwritten.push(waiting);
    }
  }

  /** Lists entries, newest first. Scans until the page is full, however few entries match the filter. */
  async list(page: Page, filter: AuditFilter = {}): Promise<readonly AuditRecord[]> {
    const { after, limit } = page;
    const { action = "", account = "" } = filter;
    // No image entry is about an account.
    const excludesImages = filter.excludesImages === true || account !== "";
    const records = (await this.#failedLogins()).filter(
      (sum) => (after === undefined || sum.id < after) && matchesFilter(sum, filter),
    );
    for (const collection of action === "" ? [AUDIT_LOG, IMAGE_AUDIT_LOG] : [collectionOf(action)]) {
      if (excludesImages && collection === IMAGE_AUDIT_LOG) continue;
      records.push(...(await this.#scan(collection, page, filter)));
    }
    return records.toSorted((left, right) => (left.id < right.id ? 1 : -1)).slice(0, limit);
  }

  async #scan(collection: Collection<AuditEntry>, { after, limit }: Page, filter: AuditFilter): Promise<AuditRecord[]> {
    const { sinceMs = 0, untilMs } = filter;
    const newest = untilMs === undefined ? undefined : toSortKey(Math.max(0, untilMs) + ID_SKEW_MS);
    const oldest = toSortKey(Math.max(0, sinceMs - ID_SKEW_MS));
    const range = { after: after === undefined || (newest ?? after) < after ? newest : after, reverse: true };
    const records: AuditRecord[] = [];
    for await (const { name, versions } of this.#deps.metadata.reader.documents(collection, range)) {
      const [version] = versions;
      if (version?.value !== undefined) {
        const record = { ...version.value, id: name, hlc: version.hlc, author: version.author };
        if (matchesFilter(record, filter) && !(await this.#isRepeatedEnd(version))) records.push(record);
      }
      if (records.length >= limit || name < oldest) break;
    }
    return records;
  }

  async #isRepeatedEnd({ value, dot }: DocumentVersion<AuditEntry>): Promise<boolean> {
    if (value?.endOfDrill === undefined) return false;
    const first = firstEndOf(await this.#deps.metadata.reader.document(DRILLS, value.endOfDrill));
    return first !== undefined && first.dot.origin !== dot.origin;
  }

  async #failedLogins(): Promise<readonly AuditRecord[]> {
    const documents = await Array.fromAsync(this.#deps.metadata.reader.documents(FAILED_LOGINS));
    return documents.flatMap(({ versions: [version] }) => {
      if (version?.value === undefined) return [];
      const { hlc, author, dot, value } = version;
      const id = [toSortKey(wallMsOf(hlc)), dot.origin, "logins", dot.seq].join("-");
      const entry = { action: "login.fail", subject: author.node, detail: describeFailedLogins(value) };
      return { ...entry, id, hlc, author, accounts: value.accounts.map(({ name }) => name) };
    });
  }

  async #tryWrite(actor: string, entry: AuditEntry): Promise<boolean> {
    try {
      await this.#deps.metadata.transact(actor, async (transaction) => {
        await transaction.useDiskReserve();
        await this.append(transaction, entry);
      });
      return true;
    } catch (cause) {
      if (!(cause instanceof RegistryError)) throw cause;
      return false;
    }
  }

  #postpone(actor: string, entry: AuditEntry): void {
    this.#deps.telemetry.log("warn", "an audit entry waits until this node can write", { actor, ...entry });
    this.#unwritten.push({ actor, entry });
  }
}

function collectionOf(action: string): Collection<AuditEntry> {
  return /^image(?:\.|$)/i.test(action) ? IMAGE_AUDIT_LOG : AUDIT_LOG;
}

function matchesFilter(record: AuditRecord, filter: AuditFilter): boolean {
  const { author, action, hlc } = record;
  const { actor = "", action: wanted = "", sinceMs = 0, untilMs = Number.POSITIVE_INFINITY } = filter;
  const atMs = wallMsOf(hlc);
  return (
    (actor === "" || withoutMarks(author).actor.toLowerCase() === actor.toLowerCase()) &&
    (wanted === "" || `${action}.`.startsWith(`${wanted.toLowerCase()}.`)) &&
    sinceMs <= atMs &&
    atMs < untilMs &&
    matchesAccount(record, filter) &&
    matchesRepositories(record, filter)
  );
}

function matchesAccount(record: AuditRecord, { account = "" }: AuditFilter): boolean {
  if (account === "") return true;
  return (record.accounts ?? accountsOfEntry(record)).some((name) => name.toLowerCase() === account.toLowerCase());
}

function matchesRepositories(record: AuditRecord, { repository, isVisible }: AuditFilter): boolean {
  if (repository === undefined && isVisible === undefined) return true;
  const about = repositoriesOfEntry(record);
  if (about === undefined || isVisible?.(about) === false) return false;
  if (repository === undefined) return true;
  if (isRepositoryName(about)) return repository.matches(about);
  return isWithin(about, repository.pattern) || isWithin(repository.pattern, about);
}

function describeFailedLogins({ count, accounts }: FailedLoginSum): string {
  const listed = accounts.slice(0, ACCOUNTS_SHOWN_MAX);
  const rest = listed.reduce((left, account) => left - account.count, count);
  const parts = [...listed, ...(rest > 0 ? [{ name: "other names", count: rest }] : [])];
  return `${count} on this day (UTC): ${parts.map((part) => `${part.count} as ${part.name}`).join(", ")}`;
}

function toSortKey(count: number): string {
  return count.toString(36).padStart(9, "0");
}
