import { winnerOf } from "../../../shared/crdt/register.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";

/**
 * Whether a repository has a blob, as far as this node knows. `removed` holds until an op brings the blob back: a peer
 * that has not heard of the delete must not undo it by saying that it still has the blob. With `unknown` it is worth
 * asking peers, because a link that was made on another node, and that no manifest names yet, is known only there.
 * With `unproven` the repository has the blob only once its upstream sends it.
 */
export type BlobLinkState = "linked" | "unproven" | "removed" | "unknown";

export async function linkStateOf(
  reader: MetadataReader,
  repo: RepositoryName,
  digest: Digest,
): Promise<BlobLinkState> {
  const access = await reader.accessTo(repo, digest);
  if (access !== "none") return access === "granted" ? "linked" : "unproven";
  const mark = winnerOf(await reader.register({ kind: "blob", repo, digest }));
  return mark?.value.kind === "removed" ? "removed" : "unknown";
}
