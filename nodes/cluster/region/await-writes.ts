import type { Writes } from "../../ports/region.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { untilCommitted } from "../runtime/until-committed.ts";

/** Answers `PeerCalls.awaitWrites`. A manifest that has been deleted since is not waited for. */
export async function awaitWrites(
  metadata: Pick<Metadata, "upto" | "reader" | "onCommitted">,
  { head, manifests }: Writes,
  signal: AbortSignal,
): Promise<void> {
  const { reader } = metadata;
  const isServed = async (): Promise<boolean> => {
    if (metadata.upto(head.origin) < head.seq) return false;
    for (const { repo, digest } of manifests) {
      const isLinked = (await reader.manifestLink(repo, digest)) !== undefined;
      if (isLinked && (await reader.manifest(repo, digest)) === undefined) return false;
    }
    return true;
  };
  if (!(await untilCommitted(metadata, isServed, signal))) signal.throwIfAborted();
}
