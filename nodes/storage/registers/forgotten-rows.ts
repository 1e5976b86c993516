/** Deletes the rows of a register that is forgotten. Call inside `Overlay.decide`, once it no longer counts as live. */
import type { RegisterKey } from "../../../shared/crdt/register.ts";
import { NO_BYTES } from "../../../shared/encoding/bytes.ts";
import type { TagName } from "../../../shared/oci/reference.ts";
import type { Overlay } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeMove } from "../schema/rows.ts";

export function deleteRegisterRows(rows: Overlay, key: RegisterKey): void {
  rows.delete(keys.registerRow(key));
  if (key.kind === "document") return;
  rows.delete(keys.PENDING_DELETES.row(key));
  rows.delete(keys.OWN_DELETES.row(key));
  if (key.kind === "tag") return deleteHistory(rows, key);
  rows.delete(keys.LAST_LINKS.row(key.repo, key.digest));
  // These rows include the time of the first push.
  for (const row of rows.in(keys.FORMER_TAGS.under(key.repo, key.digest))) rows.delete(keys.keyOf(row.key));
}

/** Retention chooses the rule of an untagged manifest by the tags that it had, so those that remain keep the name. */
function deleteHistory(rows: Overlay, { repo, tag }: TagName): void {
  rows.delete(keys.NON_DELETED_TAGS.row(repo, tag));
  for (const { key, value } of rows.in(keys.MOVES.under(repo, tag))) {
    rows.delete(keys.keyOf(key));
    const { to } = decodeMove(value);
    const remains = to !== undefined && rows.at(keys.MANIFESTS.row(repo, to)) !== undefined;
    if (remains) rows.put(keys.FORMER_TAGS.row(repo, to, tag), NO_BYTES);
  }
}
