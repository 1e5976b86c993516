import { winnerOf } from "../../../shared/crdt/register.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";

/**
 * Whether a repository has a blob, as far as this node knows. `removed` lasts until a replicated write links the blob
 * again: a peer that has not received the delete must not undo it by reporting that it still has the blob. With
 * `unknown` it is worth asking peers, because a link that was made on another node, and that no manifest names yet, is
 * known only there. `unverified` means that a cached manifest references the blob, but the upstream has not
 * served it yet.
 */
export type BlobLinkState = "linked" | "unverified" | "removed" | "unknown";

export async function linkStateOf(
  reader: MetadataReader,
  repo: RepositoryName,
  digest: Digest,
): Promise<BlobLinkState> {
  const access = await reader.accessTo(repo, digest);
  if (access !== "none") return access === "granted" ? "linked" : "unverified";
  const mark = winnerOf(await reader.register({ kind: "blob", repo, digest }));
  return mark?.value.kind === "removed" ? "removed" : "unknown";
}
