/**
 * Stores *purge notices*: when this node learnt that some node is purging a digest. A purge ignores pins. So a push
 * reads the notice in its transaction, and distrusts every earlier confirmation that the digest exists, whether this
 * node or its client received it. `cluster/gc/purge-steps.ts` shows why that is enough.
 */
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Pins } from "../blobs/pins.ts";
import type { View } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeNumber, encodeNumber } from "../schema/rows.ts";
import type { Transaction } from "../writer/transaction.ts";

/** Minimum TTL of a notice, so that it outlasts the purge. It also lasts as long as the pins that it revokes. */
const NOTICE_MS_MIN = 3_600_000;

/** Returns when the last notice for the digest arrived, in this node's cumulative uptime. */
export async function purgeNoticedAt(view: View, digest: Digest): Promise<number | undefined> {
  const row = await view.get(keys.PURGE_NOTICES.row(digest));
  return row === undefined ? undefined : decodeNumber(row);
}

export function writePurgeNotices(transaction: Transaction, pins: Pins, digests: readonly Digest[]): void {
  for (const digest of digests) transaction.putLocal(keys.PURGE_NOTICES.row(digest), encodeNumber(pins.nowMs()));
  pins.saveTime(transaction);
}

export async function dropExpiredNotice(transaction: Transaction, pins: Pins, digest: Digest): Promise<void> {
  const ageMs = pins.nowMs() - ((await purgeNoticedAt(transaction.view, digest)) ?? 0);
  // The age is negative if the running time has restarted from zero, after damage to its row.
  if (ageMs < 0 || ageMs > Math.max(pins.remoteMs, NOTICE_MS_MIN)) {
    transaction.deleteLocal(keys.PURGE_NOTICES.row(digest));
  }
}
