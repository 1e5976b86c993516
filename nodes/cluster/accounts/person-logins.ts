/**
 * Records, ends and erases the logins of single sign-on users (each a `Person`). A login is an entry in the person's
 * replicated document, so any node can check or end it without calling the identity provider. In that document,
 * `after` lists the account removals the writer had seen; the per-user cap evicted logins up to `droppedUpToMs`.
 *
 * The directory applies the `sso` section to each person that it reads, so a stricter one holds at once, and also for
 * logins that arrive after a partition. `recordAdmissions` then stores the result, so that an ended login stays ended
 * when the section is loosened again. A node that cannot write, as on a full disk, starts no login, but accepts the
 * existing ones.
 */

import {
  confirmationId,
  PEOPLE,
  type Person,
  pruneSsoUser,
  type SsoLogin,
  ssoUserIdOf,
  type VerifiedClaims,
} from "../../../shared/auth/person.ts";
import { ssoUserName } from "../../../shared/auth/person-name.ts";
import { type AccountRemoval, REMOVALS, seenRemovals } from "../../../shared/auth/removal.ts";
import { SECTIONS } from "../../../shared/auth/sections.ts";
import { encodeCausalToken, isSeen, parseCausalToken } from "../../../shared/crdt/causal-token.ts";
import type { ClusterDocument } from "../../../shared/crdt/document.ts";
import { type Hlc, wallMsOf } from "../../../shared/crdt/hlc.ts";
import { defined } from "../../../shared/defined.ts";
import { isFutureDated } from "../../../shared/future-dated.ts";
import { invariant } from "../../../shared/invariant.ts";
import { CAUSAL_TOKEN_DOTS_MAX } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import type { AgeClock } from "../../storage/expiry/age-clock.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import type { WatchClock } from "../health/watch-clock.ts";
import type { AccountDirectory } from "./account-directory.ts";
import type { AuditLog } from "./audit-log.ts";

const REPLICATION_WAIT_MS = 8_000;
const REPLICATION_POLL_MS = 100;
const BATCH_SIZE = 100;

/** The write that recorded a login, as a causal token. Distinguishes an unreplicated login from an ended one. */
export type LoginWrite = { readonly version: string; readonly atMs: number };

export type RecordedLogin = {
  readonly name: string;
  readonly credentialId: string;
  readonly expiresMs: number;
  readonly write: LoginWrite;
};

/** `begunMs`: time of the redirect to the provider, before the session's `startedMs`. `id` defaults to random. */
type LoginOptions = Pick<SsoLogin, "expiresMs" | "keyId" | "label" | "hasMetRequire" | "evidence"> & {
  readonly begunMs: number;
  readonly id?: string;
};

type Deps = Pick<Ports, "clock" | "timers" | "random"> & {
  readonly metadata: Metadata;
  readonly ageClock: AgeClock;
  readonly watchClock: Pick<WatchClock, "clusterTime">;
  readonly directory: AccountDirectory;
  readonly auditLog: AuditLog;
};

export class PersonLogins {
  readonly #deps: Deps;
  /** When a login first met each future-dated removal. That stands in for its date, which would lock the person out. */
  readonly #noticedMs = new Map<Hlc, number>();

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Records a login durably. A person keeps the name from their first login. @throws {RegistryError} `DENIED` */
  async start({ label, ...claims }: VerifiedClaims, { begunMs, ...options }: LoginOptions): Promise<RecordedLogin> {
    const { metadata, directory, auditLog, clock, random } = this.#deps;
    const personId = ssoUserIdOf(claims);
    const name =
      directory.current.people.keys().find((known) => known.endsWith(personId)) ?? ssoUserName(label, personId);
    const id = options.id ?? Buffer.from(random.bytes(12)).toString("base64url");
    const nowMs = clock.wallMs();

    const { token } = await metadata.transact(name, async (transaction) => {
      this.#expectNoRemovalSince(begunMs, [
        await transaction.document(REMOVALS, name),
        ...directory.removalsOfPerson(personId),
      ]);
      const { person, after } = await this.#read(transaction, name);
      const { logins = [], droppedUpToMs = 0, lastLoginMs = 0 } = person ?? {};
      if (logins.some((one) => one.id === id)) throw codeUsedError();
      const startedMs = Math.max(nowMs, lastLoginMs + 1);
      const { versions } = await transaction.document(SECTIONS, "sso");
      const dots = versions.slice(0, CAUSAL_TOKEN_DOTS_MAX).map(({ dot }) => dot);
      const login = { id, startedMs, ...options, ...(dots.length > 0 && { sectionVersion: encodeCausalToken(dots) }) };
      const next = {
        ...claims,
        after,
        droppedUpToMs,
        lastLoginMs: startedMs,
        logins: [...logins, login],
      };
      if (directory.current.admit(next).logins.at(-1)?.isEnded === true) throw settingsChangedError();
      await transaction.putDocument(PEOPLE, name, pruneSsoUser(next, this.#expiryPredicate()));
      if (person !== undefined) return;
      const detail = `subject ${claims.subject} of ${claims.issuer}`;
      await auditLog.append(transaction, { action: "user.add", subject: name, detail });
    });
    invariant(token !== undefined, "a login writes a register");
    return { name, credentialId: id, expiresMs: options.expiresMs, write: { version: token, atMs: nowMs } };
  }

  /** @throws {RegistryError} `DENIED` if this command-line login request was already confirmed in a browser. */
  expectUnconfirmed(request: string): void {
    if (this.#confirmations(request).length > 0) throw codeUsedError();
  }

  /**
   * Turns a confirmed command-line login request into a login, which lasts for `sessionMs` from the confirmation.
   * Returns `undefined` while this node knows of no confirmation. @throws {RegistryError} `DENIED` the second time.
   */
  async redeem(
    request: string,
    { sessionMs, ...options }: Pick<SsoLogin, "keyId" | "label"> & { readonly sessionMs: number },
  ): Promise<RecordedLogin | undefined> {
    const { metadata, clock } = this.#deps;
    const confirmations = this.#confirmations(request);
    const [first] = confirmations;
    if (first === undefined) return undefined;
    if (confirmations.some(({ isEnded }) => isEnded === true)) throw codeUsedError();
    const { name, id, startedMs, hasMetRequire = false, evidence, sectionVersion } = first;
    // `startedMs` never goes back, so it stays ahead after a login at a clock that was.
    const expiresMs = Math.min(startedMs, clock.wallMs()) + sessionMs;
    // The ID is deterministic, so that two nodes that redeem the request concurrently record the same login.
    const login = {
      id: request,
      startedMs,
      expiresMs,
      hasMetRequire,
      ...defined({ evidence, sectionVersion }),
      ...options,
    };
    const { token } = await metadata.transact(name, async (transaction) => {
      const { person, after } = await this.#read(transaction, name);
      if (person?.logins.some((one) => one.id === id && one.isEnded !== true) !== true) throw codeUsedError();
      const logins = [login, ...withEnded(person, (one) => one.id === id).logins];
      await transaction.putDocument(PEOPLE, name, { ...person, logins, after });
    });
    invariant(token !== undefined, "a login writes a register");
    return {
      name,
      credentialId: login.id,
      expiresMs: login.expiresMs,
      write: { version: token, atMs: clock.wallMs() },
    };
  }

  /** Ends a login. Returns false if it is not active on this node. */
  async revoke(name: string, credentialId: string): Promise<boolean> {
    if (!this.#isActive({ name, credentialId })) return false;
    await this.#endWhere(name, ({ id }) => id === credentialId);
    return true;
  }

  /** Ends all logins of a user who has lost access. Does nothing if there are none. */
  async endAllOf(claims: VerifiedClaims): Promise<void> {
    const personId = ssoUserIdOf(claims);
    for (const [name, { logins }] of this.#deps.directory.current.people) {
      if (!name.endsWith(personId) || logins.every(({ isEnded }) => isEnded === true)) continue;
      await this.#endWhere(name, () => true);
    }
  }

  /** Waits for the login to replicate here, as its client may arrive first. @throws {RegistryError} `UNAVAILABLE` */
  async awaitArrival(login: RecordedLogin): Promise<void> {
    const { metadata, timers } = this.#deps;
    const dots = parseCausalToken(login.write.version);
    for (let waitedMs = 0; waitedMs < REPLICATION_WAIT_MS; waitedMs += REPLICATION_POLL_MS) {
      if (this.#isActive(login) || isSeen(dots, metadata.versionVector())) return;
      await timers.sleep(REPLICATION_POLL_MS);
    }
    const hint = "try again, or use the region where you logged in";
    const message = `this login has not reached ${metadata.self.node} yet`;
    throw new RegistryError("UNAVAILABLE", { hint }, { message, retryAfterSeconds: 1 });
  }

  /** Erases some expired logins, and reports whether there are more. Concurrent erasures by several nodes merge. */
  async eraseExpired(): Promise<boolean> {
    const { metadata, directory } = this.#deps;
    const isExpired = this.#expiryPredicate();
    const due = [...directory.current.people].filter(([, { logins }]) => logins.some(isExpired));
    if (due.length === 0) return false;
    await metadata.transact(metadata.self.node, async (transaction) => {
      for (const [name] of due.slice(0, BATCH_SIZE)) {
        await this.#update(transaction, name, (person) => pruneSsoUser(person, isExpired));
      }
    });
    return due.length > BATCH_SIZE;
  }

  /** Stores what the `sso` section has changed for each person. Concurrent writes by several nodes merge. */
  async recordAdmissions(): Promise<void> {
    const { metadata, directory } = this.#deps;
    const { people, unrecordedPeople } = directory.current;
    const due = unrecordedPeople.filter((name) => this.#knowsSectionsOf(people.get(name)));
    for (let start = 0; start < due.length; start += BATCH_SIZE) {
      await metadata.transact(metadata.self.node, async (transaction) => {
        const batch = due.slice(start, start + BATCH_SIZE);
        for (const name of batch) await this.#update(transaction, name, (person) => person);
      });
    }
  }

  /** A login may arrive before the section that admitted it, and must not be ended for good by the one before. */
  #knowsSectionsOf(person: Person | undefined): boolean {
    const seen = this.#deps.metadata.versionVector();
    return (person?.logins ?? []).every(
      ({ sectionVersion }) => sectionVersion === undefined || isSeen(parseCausalToken(sectionVersion), seen),
    );
  }

  /**
   * Refuses a login that began before the person's account was removed. A provider may honour an authorization code that
   * was confirmed before it blocked the person, and Dex does so more than once.
   */
  #expectNoRemovalSince(begunMs: number, removals: readonly ClusterDocument<AccountRemoval>[]): void {
    const nowMs = this.#deps.clock.wallMs();
    const removedMs = removals
      .flatMap(({ versions }) => versions)
      .map(({ hlc }) =>
        isFutureDated(wallMsOf(hlc), nowMs) ? this.#noticedMs.getOrInsert(hlc, nowMs) : wallMsOf(hlc),
      );
    if (removedMs.every((atMs) => atMs <= begunMs)) return;
    const message = "your account was removed after this login began";
    throw new RegistryError("DENIED", { hint: "log in again" }, { message });
  }

  /** A wrong wall clock may refuse a login, but must not erase it, so `ageClock` and the cluster's time must agree. */
  #expiryPredicate(): (login: Person["logins"][number]) => boolean {
    const ages = this.#deps.ageClock.now();
    const { wallMs } = this.#deps.watchClock.clusterTime();
    return ({ startedMs, expiresMs }) => expiresMs <= wallMs && ages.hasAge(startedMs, expiresMs - startedMs);
  }

  /** Returns the browser confirmations of a CLI login. Two users can confirm one code at different nodes. */
  #confirmations(request: string): readonly (SsoLogin & { readonly name: string })[] {
    const id = confirmationId(request);
    return this.#deps.directory.current.people
      .entries()
      .flatMap(([name, { logins }]) => logins.filter((login) => login.id === id).map((login) => ({ ...login, name })))
      .toArray();
  }

  async #endWhere(name: string, matches: (login: SsoLogin) => boolean): Promise<void> {
    await this.#deps.metadata.transact(name, async (transaction) => {
      await transaction.useDiskReserve();
      await this.#update(transaction, name, (person) => withEnded(person, matches));
    });
  }

  #isActive({ name, credentialId }: Pick<RecordedLogin, "name" | "credentialId">): boolean {
    return this.#deps.directory.current.byName.get(name)?.some(({ id }) => id === credentialId) === true;
  }

  async #update(transaction: Transaction, name: string, change: (person: Person) => Person): Promise<void> {
    const { person, after } = await this.#read(transaction, name);
    if (person !== undefined) await transaction.putDocument(PEOPLE, name, { ...change(person), after });
  }

  async #read(transaction: Transaction, name: string) {
    const removals = await transaction.document(REMOVALS, name);
    const { directory } = this.#deps;
    const stored = directory.personIn(await transaction.document(PEOPLE, name), removals);
    const person = stored !== undefined && this.#knowsSectionsOf(stored) ? directory.current.admit(stored) : stored;
    return { person, after: seenRemovals(removals, person) };
  }
}

function withEnded(person: Person, matches: (login: SsoLogin) => boolean): Person {
  return { ...person, logins: person.logins.map((login) => (matches(login) ? { ...login, isEnded: true } : login)) };
}

function settingsChangedError(): RegistryError {
  const message = "the settings of single sign-on changed during this login";
  return new RegistryError("DENIED", { hint: "log in again" }, { message });
}

function codeUsedError(): RegistryError {
  const message = "this code was used already";
  return new RegistryError("DENIED", { hint: "run the command again for a new code" }, { message });
}
