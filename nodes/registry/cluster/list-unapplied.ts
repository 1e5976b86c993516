import type { Origin } from "../../../shared/cluster/identity.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { UnappliedReason } from "../../storage/replication/unapplied.ts";

/** The changes of one origin (a writing node) that are unapplied for the same reason. */
export type UnappliedSummary = {
  readonly reason: UnappliedReason;
  /** `undefined` for changes that arrived by state transfer instead of from an origin's log. */
  readonly origin: Origin | undefined;
  readonly changes: number;
  /** The lowest sequence number among them. */
  readonly first: number | undefined;
  /** Wall-clock time at which the earliest of them was stored. */
  readonly sinceMs: number;
};

type Deps = { readonly metadata: Pick<Metadata, "unapplied"> };

/** Summarizes the replicated changes that this node stores but cannot apply, usually until it is upgraded. */
export function listUnapplied({ metadata }: Deps): readonly UnappliedSummary[] {
  const unapplied = metadata.unapplied.all();
  const groups = Map.groupBy(unapplied, ({ dot, reason }) => `${dot?.origin ?? ""} ${reason}`);
  return [...groups.values()].flatMap((changes) => {
    const [one] = changes;
    if (one === undefined) return [];
    const numbers = changes.flatMap(({ dot }) => (dot === undefined ? [] : [dot.seq]));
    const first = numbers.length === 0 ? undefined : numbers.reduce((least, seq) => Math.min(least, seq));
    const sinceMs = changes.reduce((least, change) => Math.min(least, change.sinceMs), one.sinceMs);
    return [{ reason: one.reason, origin: one.dot?.origin, changes: changes.length, first, sinceMs }];
  });
}
