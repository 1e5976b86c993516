/** Finds out whether a blob that no reachable node holds is still in a bucket, so that its images are not called lost. */
import type { NodeId, NodeIdentity } from "../../../shared/cluster/identity.ts";
import { BlobStoreUnavailableError } from "../../../shared/disk-errors.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { BlobFound, NodeReport } from "../../ports/peers.ts";
import type { Timers } from "../../ports/timers.ts";
import { queryBlobs } from "../membership/ask-have.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import type { ServeBlobs } from "./outbound/serve-blobs.ts";

/** Each digest costs the callee a request to its bucket. */
const BATCH_DIGESTS = 100;

export type FindReadersDeps = {
  readonly self: Pick<NodeIdentity, "node" | "region">;
  readonly directory: Pick<PeerDirectory, "reachable">;
  readonly serveBlobs: Pick<ServeBlobs, "sources">;
  readonly timers: Timers;
  readonly onUndecided?: (node: NodeId) => void;
};

type Reports = readonly { readonly node: NodeId; readonly report: NodeReport | undefined }[];

/**
 * Returns, for each of the blobs that lies below the prefix of a present or former member, the other nodes that can
 * read it there. Only nodes that share a bucket are asked. `onUndecided` gets those that fail to find out.
 */
export async function findReaders(
  { self, directory, serveBlobs, timers, onUndecided }: FindReadersDeps,
  reports: Reports,
  digests: readonly Digest[],
  signal: AbortSignal,
): Promise<ReadonlyMap<Digest, readonly NodeId[]>> {
  const readers = new Map<Digest, NodeId[]>();
  const findHere = async (batch: readonly Digest[]): Promise<readonly BlobFound[] | undefined> =>
    await serveBlobs.sources(self.region, undefined, new Set(batch)).catch((cause: unknown) => {
      if (!(cause instanceof BlobStoreUnavailableError)) throw cause;
      return undefined;
    });
  const findAt = async (node: NodeId, batch: readonly Digest[]): Promise<readonly BlobFound[] | undefined> => {
    const peer = directory.reachable().find(({ nodeInfo }) => nodeInfo.node === node);
    const { found, failure } = await queryBlobs(timers, peer, { digests: batch, withSources: true }, signal);
    return failure === undefined ? found : undefined;
  };
  const ask = async (node: NodeId): Promise<void> => {
    for (let offset = 0; offset < digests.length && !signal.aborted; offset += BATCH_DIGESTS) {
      const batch = digests.slice(offset, offset + BATCH_DIGESTS);
      const found = await (node === self.node ? findHere(batch) : findAt(node, batch));
      if (found === undefined) return onUndecided?.(node);
      for (const { digest } of found) readers.getOrInsert(digest, []).push(node);
    }
  };
  const sharing = reports.filter(({ report }) => report?.sharesBucket === true);
  await Promise.all(sharing.map(async ({ node }) => await ask(node)));
  return readers;
}
