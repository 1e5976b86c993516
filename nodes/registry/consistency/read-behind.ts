import type { Origin } from "../../../shared/cluster/identity.ts";
import type { RepositoryName, TagName } from "../../../shared/oci/reference.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

/** The mutable state that a request reads: a tag or a listing. */
export type ReadTarget = {
  readonly tag: TagName | undefined;
  /** The repository whose content will be listed, when a list is read. */
  readonly listOf?: RepositoryName;
};

/**
 * Reports whether the read could miss a write that this node has received but does not serve yet. That happens while
 * the manifest of a tag's latest write is still being fetched, and when a write is stored but not applied
 * (`storage/replication/unapplied.ts`). The predicate selects the origins whose writes matter.
 */
export async function isReadStale(
  { reader, unapplied }: Pick<Metadata, "reader" | "unapplied">,
  { tag, listOf }: ReadTarget,
  isRelevant: (origin: Origin) => boolean,
): Promise<boolean> {
  if (tag !== undefined) {
    return unapplied.affects(tag.repo, tag.tag, isRelevant) || (await reader.isBehind(tag.repo, tag.tag));
  }
  if (listOf === undefined) return false;
  return unapplied.affects(listOf, undefined, isRelevant) || (await reader.listingsMayOmit(listOf, isRelevant));
}
