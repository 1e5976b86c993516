/** The wording for tombstones and forgotten deletes, which commands and the console share. */
import type { ForgettingJson } from "../api/gc.ts";
import type { RegisterCountsJson } from "../api/usage.ts";
import { formatDuration, pluralize } from "../format.ts";

/** Fewer tombstones cost too little to be worth a change that cannot be undone. */
const ADVISED_TOMBSTONES_MIN = 10_000;

/** `12,000 tombstones among 15,000 registers (80%)` */
export function describeTombstones({ total, tombstones }: RegisterCountsJson): string {
  const percent = Math.round((100 * tombstones) / Math.max(1, total));
  return `${pluralize(tombstones, "tombstone")} among ${pluralize(total, "register")} (${percent}%)`;
}

/** Returns the advice for a cluster without `forgetDeletesAfter`, if tombstones dominate. */
export function adviseForgetting(counts: RegisterCountsJson): string | undefined {
  const { total, tombstones } = counts;
  if (tombstones <= Math.max(ADVISED_TOMBSTONES_MIN, total - tombstones)) return undefined;
  return `${describeTombstones(counts)} slow down joins and backups; to remove old ones, add forgetDeletesAfter: 35d to the policy`;
}

export function describeForgetting({ afterMs, upTo, isUnderWay }: ForgettingJson): string {
  const state = isUnderWay === true ? "are being forgotten" : "are forgotten";
  const past = upTo === undefined ? "no delete is forgotten yet" : `deletes up to ${upTo} ${state}`;
  return afterMs === undefined ? past : `${past}; forgetDeletesAfter is ${formatDuration(afterMs)}`;
}
