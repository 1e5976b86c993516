/** Expires old entries of the audit log. They are replicated, so they need tombstones, or peers would restore them. */
import { AUDIT_ENTRIES_COMPARED, AUDIT_LOG, type AuditEntry } from "../../../shared/auth/account.ts";
import { decodeRegister } from "../../../shared/crdt/change.ts";
import type { Collection } from "../../../shared/crdt/document.ts";
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { winnerOf } from "../../../shared/crdt/register.ts";
import type { Metadata } from "../metadata/metadata.ts";
import * as keys from "../schema/keys.ts";

/** Processes one page. Returns where the next begins, if there is one. */
export async function expireAuditLog(
  collection: Collection<AuditEntry>,
  metadata: Metadata,
  { beforeMs }: { readonly beforeMs: number },
  from?: keys.Key,
): Promise<keys.Key | undefined> {
  const all = keys.documentsOf(collection.name, {});
  const span = { ...all, from: from ?? all.from };
  // Tombstones are never removed, so every pass reads those of earlier passes too.
  const page = await Array.fromAsync(metadata.reader.view.rows(span, { limit: AUDIT_ENTRIES_COMPARED }));
  const origins = new Set<string>();
  const expired = page.filter(({ value }) => {
    const entry = winnerOf(decodeRegister(value));
    if (entry?.value.kind !== "document") return false;
    // Keep each origin's first entry: trust-domain admission derives the cluster's age and past members from them.
    const isFirstOfOrigin = collection === AUDIT_LOG && from === undefined && !origins.has(entry.dot.origin);
    origins.add(entry.dot.origin);
    return !isFirstOfOrigin && wallMsOf(entry.hlc) < beforeMs;
  });
  if (expired.length > 0) {
    await metadata.transact(metadata.self.node, async (transaction) => {
      for (const { key } of expired) await transaction.set(keys.registerOfRow(key), { kind: "removed" });
    });
  }
  const last = page[AUDIT_ENTRIES_COMPARED - 1];
  return last === undefined ? undefined : keys.justAfter(keys.keyOf(last.key));
}
