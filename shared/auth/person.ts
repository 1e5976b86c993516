/**
 * The replicated record of somebody who logs in by single sign-on. It holds the groups, which would make a password too
 * long for credential helpers, and the logins, so that each can be ended. A document for each login would leave a
 * tombstone for each. Concurrent versions merge: all their logins hold, unless one version has ended them.
 */

import { hash } from "node:crypto";
import { type Static, Type } from "typebox";
import { defineCollection } from "../crdt/document.ts";
import type { SigningKey } from "./account.ts";
import { PERSON_ID_LENGTH } from "./person-name.ts";
import { hasSeenAll } from "./removal.ts";

export const PERSON_LOGINS_MAX = 64;

const LOGIN = Type.Object({
  id: Type.String(),
  startedMs: Type.Number(),
  expiresMs: Type.Number(),
  /** The key that signs its password. */
  keyId: Type.String(),
  /** An ended login is kept until it expires, because a concurrent version may still list it. */
  isEnded: Type.Optional(Type.Boolean()),
  /** Where it is used, for the person who chooses one to revoke. Logins of earlier releases have none. */
  label: Type.Optional(Type.String()),
});
export type PersonLogin = Static<typeof LOGIN>;

const PERSON = Type.Object({
  issuer: Type.String(),
  subject: Type.String(),
  /** As the provider gave them at `lastLoginMs`. They count for all logins. */
  groups: Type.Array(Type.String()),
  lastLoginMs: Type.Number(),
  logins: Type.Array(LOGIN),
  /** Logins that started up to then have made room for later ones, and have ended. */
  droppedUpToMs: Type.Number(),
  /** See `removal.ts`. */
  after: Type.Record(Type.String(), Type.Number()),
});
export type Person = Static<typeof PERSON>;
/** By the person's name. */
export const PEOPLE = defineCollection("auth/people", PERSON);

export type Vouched = Pick<Person, "issuer" | "subject" | "groups"> & { readonly label: string };

/**
 * A code that a person has confirmed is listed as a login for which nothing is signed. The terminal that collects its
 * password ends that entry, so "used once" merges like a logout, also at nodes of earlier releases.
 */
export function confirmationId(request: string): string {
  return `code:${request}`;
}

/** Returns the logins that a password or token can be used with. */
export function usableLogins({ logins }: Person, keys: readonly SigningKey[], nowMs: number): readonly PersonLogin[] {
  return logins.filter(
    ({ id, isEnded, expiresMs, keyId }) =>
      isEnded !== true &&
      nowMs < expiresMs &&
      !id.startsWith(confirmationId("")) &&
      keys.some((key) => key.id === keyId),
  );
}

/** 80 bits, so that even somebody who can choose a subject finds none with another person's ID. */
export function personIdOf({ issuer, subject }: Pick<Person, "issuer" | "subject">): string {
  const bits = BigInt(`0x${hash("sha256", JSON.stringify([issuer, subject])).slice(0, 20)}`);
  return bits.toString(32).padStart(PERSON_ID_LENGTH, "0");
}

export function mergePerson(all: readonly Person[]): Person | undefined {
  // A new login may arrive ahead of the removal before it, and must not pass its stamp on to removed logins.
  const versions = all.filter((version) => all.every((other) => hasSeenAll(version, other.after)));
  // Not the latest write: that may be a logout at a node that still had earlier groups.
  const [latest] = versions.toSorted((left, right) => right.lastLoginMs - left.lastLoginMs);
  if (latest === undefined || versions.length === 1) return latest;
  const droppedUpToMs = Math.max(...versions.map((version) => version.droppedUpToMs));
  const logins = new Map<string, PersonLogin>();
  for (const login of versions.flatMap((version) => version.logins)) {
    if (login.startedMs > droppedUpToMs && logins.get(login.id)?.isEnded !== true) logins.set(login.id, login);
  }
  return { ...latest, droppedUpToMs, logins: [...logins.values()] };
}

/** Leaves out expired logins, the oldest of too many, and the groups once no login needs them. */
export function prunePerson(person: Person, isExpired: (login: PersonLogin) => boolean): Person {
  const logins = person.logins
    .filter((login) => !isExpired(login))
    .toSorted((left, right) => right.startedMs - left.startedMs);
  return {
    ...person,
    groups: logins.length === 0 ? [] : person.groups,
    logins: logins.slice(0, PERSON_LOGINS_MAX),
    droppedUpToMs: logins[PERSON_LOGINS_MAX]?.startedMs ?? person.droppedUpToMs,
  };
}
