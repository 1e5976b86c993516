/**
 * The replicated record of a single sign-on user. It holds the groups, which would make a password too long for
 * credential helpers, and the logins, so that each can be revoked. One document per login would leave a tombstone for
 * each. Concurrent versions merge: a login is valid unless some version has revoked it.
 */

import { hash } from "node:crypto";
import { type Static, Type } from "typebox";
import { defineCollection } from "../crdt/document.ts";
import { defined } from "../defined.ts";
import type { StoredSigningKey } from "./account.ts";
import { honouredKeyIds } from "./known-tokens.ts";
import { SSO_ID_LENGTH } from "./person-name.ts";
import { hasSeenAll } from "./removal.ts";

export const SSO_LOGINS_MAX = 64;

/** What a later `sso` section is checked against: see `person-admission.ts`. */
const EVIDENCE = Type.Object({
  clientId: Type.String(),
  /** The values of the claims that `require` named at the login, except for the groups. */
  claims: Type.Optional(Type.Record(Type.String(), Type.Array(Type.String()))),
  /** In place of `claims`, for a login of release 0.8.0: the patterns of which each claim has matched one. */
  matchedOneOf: Type.Optional(Type.Record(Type.String(), Type.Array(Type.String()))),
});
export type LoginEvidence = Static<typeof EVIDENCE>;

const LOGIN = Type.Object({
  id: Type.String(),
  startedMs: Type.Number(),
  expiresMs: Type.Number(),
  /** The key that signs its password. */
  keyId: Type.String(),
  /** A revoked login is kept until it expires, because a concurrent version may still list it. */
  isEnded: Type.Optional(Type.Boolean()),
  /** Where the login is used, to help the user choose one to revoke. Absent in logins of older releases. */
  label: Type.Optional(Type.String()),
  /** The node that admitted the login had a `require`. */
  hasMetRequire: Type.Optional(Type.Boolean()),
  /** Absent in logins of release 0.8.0, until the cluster has an `sso` section. */
  evidence: Type.Optional(EVIDENCE),
  /** The writes of the `sso` section that admitted it, as a causal token. */
  sectionVersion: Type.Optional(Type.String()),
  /** Its end after `session` was shortened. The entry stays until `expiresMs`, as for `isEnded`. */
  shortenedToMs: Type.Optional(Type.Number()),
});
export type SsoLogin = Static<typeof LOGIN>;

const PERSON = Type.Object({
  issuer: Type.String(),
  subject: Type.String(),
  /** The groups that the provider reported at `lastLoginMs`. They apply to all logins. */
  groups: Type.Array(Type.String()),
  /** The claim that `groups` were read from. Absent after a login at release 0.8.0. */
  groupsClaim: Type.Optional(Type.String()),
  lastLoginMs: Type.Number(),
  logins: Type.Array(LOGIN),
  /** Logins that started at or before this time were evicted by `SSO_LOGINS_MAX`, and are invalid. */
  droppedUpToMs: Type.Number(),
  /** Causal context: the deletions of this account before this write, as the last sequence number per origin. */
  after: Type.Record(Type.String(), Type.Number()),
});
export type Person = Static<typeof PERSON>;
/** Single sign-on users ("people" in storage and the API), keyed by account name. */
export const PEOPLE = defineCollection("auth/people", PERSON);

export type VerifiedClaims = Pick<Person, "issuer" | "subject" | "groups" | "groupsClaim"> & { readonly label: string };

/**
 * A confirmed device code is stored as a login that has no credentials. The CLI revokes that entry when it fetches its
 * password, so single use replicates like a logout, also to nodes of older releases.
 */
export function confirmationId(request: string): string {
  return `code:${request}`;
}

/** Returns the logins that a password or token can be used with. */
export function usableLogins(
  { logins }: Person,
  keys: readonly StoredSigningKey[],
  nowMs: number,
): readonly SsoLogin[] {
  return logins
    .map((login) => ({ ...login, expiresMs: endOf(login) }))
    .filter(
      ({ id, isEnded, expiresMs, keyId }) =>
        isEnded !== true &&
        nowMs < expiresMs &&
        !id.startsWith(confirmationId("")) &&
        honouredKeyIds(keys).includes(keyId),
    );
}

export function endOf({ expiresMs, shortenedToMs = expiresMs }: SsoLogin): number {
  return Math.min(expiresMs, shortenedToMs);
}

/** 80 bits, so that an attacker who can choose a subject cannot collide with another user's ID. */
export function ssoUserIdOf({ issuer, subject }: Pick<Person, "issuer" | "subject">): string {
  const bits = BigInt(`0x${hash("sha256", JSON.stringify([issuer, subject])).slice(0, 20)}`);
  return bits.toString(32).padStart(SSO_ID_LENGTH, "0");
}

export function mergeSsoUser(all: readonly Person[]): Person | undefined {
  // A new login may replicate before the removal that preceded it, and must not revive the removed logins.
  const versions = all.filter((version) => all.every((other) => hasSeenAll(version, other.after)));
  // Use the latest login, not the latest write, which may be a logout at a node with stale groups.
  const [latest] = versions.toSorted((left, right) => right.lastLoginMs - left.lastLoginMs);
  if (latest === undefined || versions.length === 1) return latest;
  const droppedUpToMs = Math.max(...versions.map((version) => version.droppedUpToMs));
  const logins = new Map<string, SsoLogin>();
  for (const login of versions.flatMap((version) => version.logins)) {
    if (login.startedMs > droppedUpToMs) logins.set(login.id, mergeLogin(logins.get(login.id) ?? login, login));
  }
  const groupsClaim = versions.find(
    (one) => one.lastLoginMs === latest.lastLoginMs && "groupsClaim" in one,
  )?.groupsClaim;
  return { ...latest, ...defined({ groupsClaim }), droppedUpToMs, logins: [...logins.values()] };
}

function mergeLogin(left: SsoLogin, right: SsoLogin): SsoLogin {
  if (left.isEnded === true) return left;
  const merged = { ...left, ...right };
  return "shortenedToMs" in merged ? { ...merged, shortenedToMs: Math.min(endOf(left), endOf(right)) } : merged;
}

/** Drops expired logins, the oldest ones over the limit, and the groups once no login is left. */
export function pruneSsoUser(person: Person, isExpired: (login: SsoLogin) => boolean): Person {
  const logins = person.logins
    .filter((login) => !isExpired(login))
    .toSorted((left, right) => right.startedMs - left.startedMs);
  return {
    ...person,
    groups: logins.length === 0 ? [] : person.groups,
    logins: logins.slice(0, SSO_LOGINS_MAX),
    droppedUpToMs: logins[SSO_LOGINS_MAX]?.startedMs ?? person.droppedUpToMs,
  };
}
