/**
 * A trust domain is the set of nodes that go by the same accounts. Its ID is made when accounts are turned on, and nodes
 * exchange data only within it. The cluster's name would not do: a node with an empty disk has that too.
 */

import { type Static, Type } from "typebox";
import { Check } from "typebox/schema";
import { defineCollection } from "../crdt/document.ts";
import { decodeVersionVector, VersionVector } from "../crdt/version-vector.ts";
import { unlessInvalid } from "../unless.ts";

/** In place of an ID: accounts are off, or are being turned on. Such nodes exchange data with each other. */
export const NO_DOMAIN = "none";
/** In place of an ID: the node has met a domain, and exchanges nothing until it may join. */
export const WAITING = "waiting";
/** In place of an ID, on the calls by which a node looks at a stranger without applying anything. */
export const INSPECTING = "inspecting";

export function isDomainId(domain: string): boolean {
  return domain !== NO_DOMAIN && domain !== WAITING;
}

/** One document with the ID, for nodes that get their data from a release whose greeting has none. */
export const DOMAINS = defineCollection("auth/domain", Type.Object({ id: Type.String() }));
export const DOMAIN_NAME = "current";

/** For each member, how often it was evicted and admitted again. These decisions travel by gossip, not as ops. */
const EVICTIONS = Type.Record(Type.String(), Type.Number());
export type Evictions = Static<typeof EVICTIONS>;

const ADMITTED = Type.Object({
  /** The domain whose administrator decided; it counts in no other. */
  by: Type.String(),
  from: Type.String(),
  /** The version vector of the admitted node, in base64. */
  held: Type.Refine(Type.String(), isVersionVector),
  evictions: EVICTIONS,
});
export type Admitted = Static<typeof ADMITTED>;
export const ADMISSIONS = defineCollection("auth/admissions", ADMITTED);

function isVersionVector(base64: string): boolean {
  return unlessInvalid(() => decodeVersionVector(Buffer.from(base64, "base64"))) !== undefined;
}

export function admittedOps(admissions: readonly Admitted[]): VersionVector {
  const all = new VersionVector();
  for (const { held } of admissions) all.merge(decodeVersionVector(Buffer.from(held, "base64")));
  return all;
}

const DOMAIN_REPORT = Type.Object({
  /** Name of the first audit entry, which sorts by time. */
  since: Type.Optional(Type.String()),
  evictions: EVICTIONS,
  admissions: Type.Array(ADMITTED),
});
/** What a node tells a stranger that inspects it. */
export type DomainReport = Static<typeof DOMAIN_REPORT>;

export function isDomainReport(json: unknown): json is DomainReport {
  return Check(DOMAIN_REPORT, json);
}
