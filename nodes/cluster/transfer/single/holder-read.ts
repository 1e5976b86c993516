/** Opens a read from a peer: in *pieces* (parallel ranges) if it is distant and stores the blob, else as one stream. */
import type { ByteSpan } from "../../../../shared/oci/byte-range.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../../shared/oci/reference.ts";
import type { ReachablePeer } from "../../membership/peer-directory.ts";
import type { OpenStream } from "../pool/connection-pool.ts";
import type { PeerPools } from "../pool/peer-pools.ts";
import type { PieceRead, PieceReadOptions } from "../pool/piece-reader.ts";

export type HolderRead = {
  readonly pools: PeerPools;
  readonly peer: ReachablePeer;
  readonly repo: RepositoryName | undefined;
  readonly digest: Digest;
  readonly isBackground: boolean;
  readonly isPrefetch?: boolean;
  /** The peer is this region's gateway, at which the blob may still be arriving. */
  readonly isViaGateway: boolean;
  readonly isOnDemand?: boolean;
  readonly isClientPaced: boolean;
  /** Grows while clients join the transfer. */
  readonly requestIds: readonly string[];
  readonly signal: AbortSignal;
};

export function canSplit({ pools, peer, isViaGateway }: HolderRead): boolean {
  if (isViaGateway) return false;
  // On a detour, pieces also limit what the relay buffers if its first leg is the faster one.
  return peer.relay !== undefined || pools.readerOf(peer).pool.isParallel;
}

export function readInPieces(
  { pools, peer, repo, digest, isBackground, isPrefetch, isClientPaced, requestIds, signal }: HolderRead,
  span?: ByteSpan,
): PieceRead {
  let namedRequests = 0;
  const open: PieceReadOptions["open"] = ({ start, end }, poolOptions, requestSignal) => {
    // Only one piece names each request, because the peer logs a line for it.
    const options = { repo, length: end - start, isPiece: true, requestIds: requestIds.slice(namedRequests) };
    namedRequests = requestIds.length;
    return peer.link.readBlob(digest, start, requestSignal, { ...poolOptions, ...options });
  };
  const limitBytesPerSecond = (): number | undefined => pools.limitFrom(peer);
  const options = { span, repo, isBackground, isPrefetch, isClientPaced, limitBytesPerSecond, open };
  return pools.readerOf(peer).read(options, signal);
}

/** `size` returns the size of the blob, once that is known. */
export function readInOneStream(read: HolderRead, offset: number, size: () => number): AsyncIterable<Uint8Array> {
  const { pools, peer, repo, digest, isBackground, isViaGateway, requestIds, signal } = read;
  const gateway = { kind: "gateway", isOnDemand: read.isOnDemand === true, isVerification: false } as const;
  const source = isViaGateway ? gateway : undefined;
  const open: OpenStream = (poolOptions) =>
    peer.link.readBlob(digest, offset, signal, { ...poolOptions, repo, isBackground, source, requestIds });
  return pools.stream(peer, open, {
    isBackground,
    storedBytes: isViaGateway || read.isClientPaced ? undefined : () => size() - offset,
  });
}
