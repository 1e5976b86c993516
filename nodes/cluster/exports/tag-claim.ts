/**
 * Decides whether a tag at an export's target was put there by this cluster. No registry records who set a tag in a way
 * that a client can read, so the tag is ours if it names a digest that it has also named here.
 *
 * Harbor does not reveal the digest of a tag whose image it blocks, and that is the tag that most needs its fix. It
 * counts as ours if the target also blocks an earlier image of the tag.
 *
 * A tag and image that were deleted here and then forgotten have left no history, and so count as somebody else's.
 */
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";

/** What a reference names at the target, if anything. */
export type AtTarget = Digest | "withheld";

/** `unknown`: the target blocks both the tag and the image that it should name, so it may well name that. */
export type TagClaim = "ours" | "foreign" | "unknown";

type ExportedTag = { readonly repo: RepositoryName; readonly tag: Tag; readonly digest: Digest };

export async function claimOf(
  reader: MetadataReader,
  { repo, tag, digest }: ExportedTag,
  replaced: AtTarget,
  resolve: (digest: Digest) => Promise<AtTarget | undefined>,
): Promise<TagClaim> {
  if (replaced !== "withheld") return (await reader.hasNamed(repo, tag, replaced)) ? "ours" : "foreign";
  const history = await reader.history(repo, tag);
  for (const earlier of new Set(history.flatMap(({ from, to }) => [to, from]))) {
    if (earlier !== undefined && earlier !== digest && (await resolve(earlier)) === "withheld") return "ours";
  }
  return (await resolve(digest)) === "withheld" ? "unknown" : "foreign";
}
