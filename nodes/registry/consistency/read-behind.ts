import type { Origin } from "../../../shared/cluster/identity.ts";
import type { RepositoryName, TagName } from "../../../shared/oci/reference.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

/** What a client reads, as far as it can be out of date. */
export type Read = {
  readonly tag: TagName | undefined;
  /** The repository whose content will be listed, when a list is read. */
  readonly listOf?: RepositoryName;
};

/**
 * Reports whether the read may miss a write that this node holds. While the manifest of a tag's latest write is on its
 * way, the tag and the lists show what they showed before it, and a write that is held but not applied
 * (`storage/replication/unapplied.ts`) shows nothing at all. Writes of origins that are not meant may be missed.
 */
export async function isReadBehind(
  { reader, unapplied }: Pick<Metadata, "reader" | "unapplied">,
  { tag, listOf }: Read,
  isMeant: (origin: Origin) => boolean,
): Promise<boolean> {
  if (tag !== undefined) {
    return unapplied.concern(tag.repo, tag.tag, isMeant) || (await reader.isBehind(tag.repo, tag.tag));
  }
  if (listOf === undefined) return false;
  return unapplied.concern(listOf, undefined, isMeant) || (await reader.listsLack(listOf, isMeant));
}
