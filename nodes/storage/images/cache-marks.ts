import { ABSENT_ATTACHMENTS } from "../../../shared/crdt/absent-attachments.ts";
import { DEFERRED_IMAGES } from "../../../shared/crdt/deferred-images.ts";
import { type Collection, hasLiveVersion } from "../../../shared/crdt/document.ts";
import { isFromUpstream } from "../../../shared/crdt/register.ts";
import { USED_PLATFORMS } from "../../../shared/crdt/used-platforms.ts";
import type { Transaction } from "../writer/transaction.ts";
import { formatManifestName } from "./images.ts";
import type { ManifestName } from "./repository-graph.ts";

/** Per-manifest records: attachments that the upstream lacks, images cached by HEAD only, and platforms in use. */
const MARKS: readonly Collection<unknown>[] = [ABSENT_ATTACHMENTS, DEFERRED_IMAGES, USED_PLATFORMS];

/** Deletes the pull-through cache's records of a manifest being deleted. They would be stale if it were re-cached. */
export async function deleteCacheMarks(transaction: Transaction, manifest: ManifestName): Promise<void> {
  const { versions } = await transaction.register({ kind: "manifest", ...manifest });
  if (!versions.some(isFromUpstream)) return;
  const name = formatManifestName(manifest);
  for (const marks of MARKS) {
    if (hasLiveVersion(await transaction.document(marks, name))) await transaction.deleteDocument(marks, name);
  }
}
