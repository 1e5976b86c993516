import type { Origin } from "../../shared/identity.ts";
import type { RepositoryName, Tag } from "../../shared/reference.ts";
import type { MetadataReader } from "../storage/metadata-reader.ts";

/** What a client reads, as far as it can be out of date. */
export type Read = {
  /** The tag that will be read, when it is one. */
  readonly tag: { readonly repo: RepositoryName; readonly tag: Tag } | undefined;
  /** The repository whose content will be listed, when a list is read. */
  readonly listOf?: RepositoryName;
};

/**
 * Reports whether the read may miss a write that this node holds. While the manifest of a tag's latest write is on its
 * way, the tag and the lists show what they showed before it. For a list, only the origins that `isMeant` count.
 */
export async function isReadBehind(
  reader: MetadataReader,
  { tag, listOf }: Read,
  isMeant: (origin: Origin) => boolean,
): Promise<boolean> {
  if (tag !== undefined && (await reader.isBehind(tag.repo, tag.tag))) return true;
  return listOf !== undefined && (await reader.listsLack(listOf, isMeant));
}
