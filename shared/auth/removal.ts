/**
 * Makes the removal of an account final. A plain delete is not: a new account of the same name overwrites it, and then
 * competes by timestamp with the old account's writes across a partition. So each removal also writes a separate
 * register, and an account or grant is valid only if its writer had seen every removal of its name. So if
 * both sides of a partition remove an account and create it again, neither is valid, and it must be created once more.
 */

import { type Static, Type } from "typebox";
import { type ClusterDocument, type DocumentVersion, defineCollection } from "../crdt/document.ts";
import type { SeenRemovals } from "./account.ts";

const REMOVAL = Type.Object({
  after: Type.Record(Type.String(), Type.Number()),
  /** IDs of htpasswd lines with the same name. The account shadowed them, and its removal must not enable them. */
  hidden: Type.Array(Type.String()),
});
export type AccountRemoval = Static<typeof REMOVAL>;
/** Keyed by account name. `after` holds the removals that the writer had seen: per origin, a sequence number. */
export const REMOVALS = defineCollection("auth/removals", REMOVAL);

/** Removed htpasswd lines and OIDC rules, by credential ID. One that is added again gets a new ID. */
export const RETIRED_CREDENTIALS = defineCollection("auth/retired", Type.Object({}));

/** The names that a member has deleted from its htpasswd file, or an apply from `oidc`, until `NAME_REMOVALS` has ended their access. */
export const DROPPED_NAMES = defineCollection("auth/dropped-names", Type.Object({}));
/**
 * Like `REMOVALS`, for a name that no htpasswd file has any more. It ends only what was given to the bare name: nodes
 * write it by themselves, perhaps while somebody elsewhere creates an account of that name.
 */
export const NAME_REMOVALS = defineCollection("auth/name-removals", REMOVAL);

type WithSeenRemovals = { readonly after?: SeenRemovals };
type Removals = ClusterDocument<AccountRemoval> | undefined;

/** Returns `after` for a new write. Includes `account.after`, which may name removals not yet replicated here. */
export function seenRemovals(removals: Removals, account: WithSeenRemovals | undefined): SeenRemovals {
  const seen = { ...account?.after };
  for (const { dot, value } of removals?.versions ?? []) {
    for (const [origin, seq] of Object.entries({ ...value?.after, [dot.origin]: dot.seq })) {
      seen[origin] = Math.max(seq, seen[origin] ?? 0);
    }
  }
  return seen;
}

/** Returns the valid values, latest first. Empty if any version is a delete, regardless of timestamps. */
export function valuesInForce<Value extends WithSeenRemovals>(
  versions: readonly DocumentVersion<Value>[],
  removals: Removals,
): readonly Value[] {
  if (versions.some(({ value }) => value === undefined)) return [];
  return versions
    .filter((version) => (removals?.versions ?? []).every((removal) => hasSeen(version, removal)))
    .flatMap(({ value }) => value ?? []);
}

/** Whether a write knew of all these removals, which may not have arrived here yet. */
export function hasSeenAll({ after = {} }: WithSeenRemovals, removals: SeenRemovals): boolean {
  return Object.entries(removals).every(([origin, seq]) => (after[origin] ?? 0) >= seq);
}

function hasSeen({ value, hlc }: DocumentVersion<WithSeenRemovals>, removal: DocumentVersion<AccountRemoval>): boolean {
  // Older releases write no `after`, so fall back to timestamps.
  if (value?.after === undefined) return hlc > removal.hlc;
  return (value.after[removal.dot.origin] ?? 0) >= removal.dot.seq;
}
