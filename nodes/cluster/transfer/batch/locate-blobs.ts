import type { Region } from "../../../../shared/cluster/identity.ts";
import { supports } from "../../../../shared/cluster/protocol-features.ts";
import { HOLDER_SEARCH_TIMEOUT_MS, HOLDERS_ASKED_MAX } from "../../../../shared/limits.ts";
import type { Timers } from "../../../ports/timers.ts";
import { askHave } from "../../membership/ask-have.ts";
import type { PeerDirectory, ReachablePeer } from "../../membership/peer-directory.ts";
import type { BatchedBlob } from "./batched-blob.ts";

type LocateDeps = {
  readonly self: { readonly region: Region };
  readonly directory: Pick<PeerDirectory, "reachable">;
  readonly timers: Timers;
};

/**
 * Gives each blob to the first peer that says it holds it, and returns those that are left. Other regions are asked
 * only for what this one lacks. Does not wait for further answers once every blob has a holder.
 */
export async function locateBlobs(
  { self, directory, timers }: LocateDeps,
  blobs: readonly BatchedBlob[],
  onFound: (holder: ReachablePeer, held: readonly BatchedBlob[]) => void,
  signal: AbortSignal,
): Promise<readonly BatchedBlob[]> {
  const left = new Map(blobs.map((blob) => [blob.digest, blob]));
  const located = Promise.withResolvers<undefined>();
  const ask = async (peer: ReachablePeer): Promise<void> => {
    const question = { digests: [...left.keys()], timeoutMs: HOLDER_SEARCH_TIMEOUT_MS };
    const held: BatchedBlob[] = [];
    for (const { digest } of (await askHave(timers, peer, question, signal)).found) {
      const blob = left.get(digest);
      if (blob !== undefined) held.push(blob);
      left.delete(digest);
    }
    onFound(peer, held);
    if (left.size === 0) located.resolve(undefined);
  };

  const reachable = directory.reachable();
  const near = reachable.filter(({ nodeInfo }) => nodeInfo.region === self.region);
  const abroad = reachable.filter(
    (peer) => peer.nodeInfo.region !== self.region && supports(peer.nodeInfo, "readBatch"),
  );
  for (const peers of [near, abroad]) {
    while (peers.length > 0 && left.size > 0 && !signal.aborted) {
      await Promise.race([located.promise, Promise.all(peers.splice(0, HOLDERS_ASKED_MAX).map(ask))]);
    }
  }
  return [...left.values()];
}
