/**
 * The row that says when this node was told that some node purges a digest. A purge does not honour pins, so pushes read
 * this row in their transaction, and distrust what they, or their clients, were told about the digest before.
 */
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Pins } from "../blobs/pins.ts";
import type { View } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeNumber, encodeNumber } from "../schema/rows.ts";
import type { Transaction } from "../writer/transaction.ts";

/** A notice outlasts the pins that it revokes, and this long the purge itself. */
const NOTICE_MS_MIN = 3_600_000;

/** Returns the running time of the last notice. */
export async function purgeNoticedAt(view: View, digest: Digest): Promise<number | undefined> {
  const row = await view.get(keys.purgeNoticeRow(digest));
  return row === undefined ? undefined : decodeNumber(row);
}

export function writePurgeNotices(transaction: Transaction, pins: Pins, digests: readonly Digest[]): void {
  for (const digest of digests) transaction.putLocal(keys.purgeNoticeRow(digest), encodeNumber(pins.nowMs()));
  pins.saveTime(transaction);
}

export async function dropExpiredNotice(transaction: Transaction, pins: Pins, digest: Digest): Promise<void> {
  const ageMs = pins.nowMs() - ((await purgeNoticedAt(transaction.view, digest)) ?? 0);
  // The running time begins anew when its row is damaged.
  if (ageMs < 0 || ageMs > Math.max(pins.remoteMs, NOTICE_MS_MIN)) transaction.deleteLocal(keys.purgeNoticeRow(digest));
}
