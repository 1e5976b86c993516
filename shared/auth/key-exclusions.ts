/**
 * The machines that must not learn a signing key. They are stored in the key's own record, because nothing else is sure
 * to reach a member first: evictions travel by gossip, and ops of different origins arrive in any order. So a member
 * that has the key also knows whom to refuse. Each key inherits the exclusions of the keys that it replaces.
 */
import { type Static, Type } from "typebox";

const NUMBERS = Type.Record(Type.String(), Type.Number());

export const KEY_EXCLUSIONS = Type.Object({
  /** The eviction count of each evicted node. A readmission has a higher count, and so overrides it. */
  evictions: NUMBERS,
  /** Copies of the `MEMBER_KEYS` records of replaced nodes. */
  memberKeys: NUMBERS,
});
export type KeyExclusions = Static<typeof KEY_EXCLUSIONS>;

/** A key of an earlier release has no exclusions. */
type Key = { readonly excludes?: KeyExclusions };

export function exclusionsOf(keys: readonly (Key | undefined)[]): KeyExclusions {
  const all = keys.flatMap((key) => key?.excludes ?? []);
  return {
    evictions: highestByName(all.map(({ evictions }) => evictions)),
    memberKeys: highestByName(all.map(({ memberKeys }) => memberKeys)),
  };
}

/** Whether a machine that one of these concurrent keys excludes may know another of them. */
export function haveDifferentExclusions(keys: readonly Key[]): boolean {
  return new Set(keys.map((key) => JSON.stringify(exclusionsOf([key])))).size > 1;
}

/** Returns the names of the machines that `all` excludes, and `known` does not. */
export function machinesNotIn(all: KeyExclusions, known: KeyExclusions): readonly string[] {
  const added = (kind: keyof KeyExclusions): readonly string[] =>
    Object.entries(all[kind]).flatMap(([name, value]) =>
      Object.hasOwn(known[kind], name) && (known[kind][name] ?? 0) >= value ? [] : name,
    );
  // The name of a member key begins with that of its node.
  return [...new Set([...added("evictions"), ...added("memberKeys").map((name) => name.split(" ")[0] ?? name)])];
}

/** The result is sorted, so that equal content has equal JSON. */
export function highestByName(records: readonly Record<string, number>[]): Record<string, number> {
  const highest = new Map<string, number>();
  for (const [name, value] of records.flatMap((record) => Object.entries(record))) {
    highest.set(name, Math.max(value, highest.get(name) ?? value));
  }
  return Object.fromEntries([...highest].toSorted(([left], [right]) => (left < right ? -1 : 1)));
}
