/**
 * Policy storage: one document for the current policy, whose concurrent versions are the conflicting edits,
 * and one for each version. A catch-up skips superseded writes, so a history derived from the first would differ
 * between nodes.
 */
import { type Static, Type } from "typebox";
import type { ClusterDocument } from "../crdt/document.ts";
import { defineCollection } from "../crdt/document.ts";
import type { Version } from "../crdt/register.ts";
import { PROTOCOL_VERSION_MAX } from "../limits.ts";

/** The policy text for nodes of `protocol`, and the `keys` which that version introduced: see `added-keys.ts`. */
const EXTENSION = Type.Object({ text: Type.String(), keys: Type.Array(Type.String()), protocol: Type.Integer() });
export type Extension = Static<typeof EXTENSION>;

const STORED_POLICY = Type.Object({
  /** One more than the highest version that the writer had seen. Concurrent edits can share a number. */
  version: Type.Integer({ minimum: 1 }),
  /** The text that every release reads. The text for the highest protocol is the original YAML, with comments. */
  text: Type.String(),
  /** The text for protocol 3. Nodes of that version read this field without checking its `protocol`. */
  extended: Type.Optional(EXTENSION),
  /** The texts for protocols after 3, in ascending order. */
  later: Type.Optional(Type.Array(EXTENSION)),
  rollbackOf: Type.Optional(Type.Integer()),
  /** The `historyName` of the version that was current when this one was written. */
  parent: Type.Optional(Type.String()),
});

export type StoredPolicy = Static<typeof STORED_POLICY>;

export const POLICY = defineCollection("policy", STORED_POLICY);
/** Reads the policy without a schema. With `POLICY`, a version in an unknown format would look like no policy. */
export const ANY_POLICY = defineCollection(POLICY.name, Type.Unknown());
export const POLICY_NAME = "current";
export const POLICY_HISTORY = defineCollection("policy-history", STORED_POLICY);

/** Names a version in the history; without an origin, the prefix of all with that number. Sorts by number. */
export function historyName(version: number, origin = ""): string {
  return `${String(version).padStart(10, "0")}-${origin}`;
}

export type PolicyVersion = StoredPolicy & Omit<Version, "value">;

/** Returns the versions of a document of either collection, the winner first, each with its `text` as written. */
export function policyVersionsOf(document: ClusterDocument<StoredPolicy> | undefined): readonly PolicyVersion[] {
  return (document?.versions ?? []).flatMap(({ value, ...written }) =>
    value === undefined ? [] : [{ ...value, ...written, text: originalTextOf(value) }],
  );
}

/** Returns the original text, or the reduced one for this release if the policy uses keys of a later release. */
export function originalTextOf(stored: StoredPolicy): string {
  return extensionsOf(stored).findLast(({ protocol }) => protocol <= PROTOCOL_VERSION_MAX)?.text ?? stored.text;
}

/** Returns the per-protocol texts, in ascending order of protocol. */
export function extensionsOf({ extended, later = [] }: Pick<StoredPolicy, "extended" | "later">): readonly Extension[] {
  return extended === undefined ? later : [extended, ...later];
}

export function revisionOf(versions: readonly Pick<Version, "dot">[]): string {
  return versions.map(({ dot }) => `${dot.origin}.${dot.seq}`).join("-");
}
