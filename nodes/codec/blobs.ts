/** Messages of the Blobs service. */
import type { BandwidthRequest__Output } from "../../proto/gen/meridian/v1/BandwidthRequest.ts";
import type { BlobFound__Output, BlobFound as BlobFoundMessage } from "../../proto/gen/meridian/v1/BlobFound.ts";
import type { HaveRequest, HaveRequest__Output } from "../../proto/gen/meridian/v1/HaveRequest.ts";
import type { ReadRequest, ReadRequest__Output } from "../../proto/gen/meridian/v1/ReadRequest.ts";
import { isNodeId, isRegion, type NodeId, type Region } from "../../shared/cluster/identity.ts";
import { MANIFEST_DESCRIPTORS_MAX } from "../../shared/limits.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import { isRepositoryName, type RepositoryName } from "../../shared/oci/reference.ts";
import type { BlobFound, ReadOptions } from "../ports/peers.ts";
import { integer, MalformedMessageError, milliseconds, parsedDigest } from "./fields.ts";

export type AskedBlobs = {
  readonly repo: RepositoryName | undefined;
  readonly digests: readonly Digest[];
  readonly pinMs: number | undefined;
};

export function haveRequestToMessage(
  repo: RepositoryName | undefined,
  digests: readonly Digest[],
  pinMs?: number,
): HaveRequest {
  return {
    ...(repo === undefined ? {} : { repository: repo }),
    digests: [...digests],
    ...(pinMs === undefined ? {} : { pinMs }),
  };
}

export function haveRequestFromMessage({ repository: repo, digests, pinMs }: HaveRequest__Output): AskedBlobs {
  if (repo !== undefined && !isRepositoryName(repo)) throw new MalformedMessageError("a request names no repository");
  if (digests.length > MANIFEST_DESCRIPTORS_MAX) {
    throw new MalformedMessageError(`a request names more than ${MANIFEST_DESCRIPTORS_MAX} digests`);
  }
  return {
    repo,
    digests: digests.map((text) => parsedDigest(text)),
    pinMs: pinMs === undefined ? undefined : milliseconds(pinMs),
  };
}

export function blobFoundToMessage({ digest, size, isLinked }: BlobFound): BlobFoundMessage {
  return { digest, size, isLinked };
}

export function blobFoundFromMessage({ digest, size, isLinked }: BlobFound__Output): BlobFound {
  return { digest: parsedDigest(digest), size: integer(size), isLinked };
}

export type AskedBytes = { readonly digest: Digest; readonly offset: number; readonly options: ReadOptions };

export function readRequestToMessage(digest: Digest, offset: number, options: ReadOptions): ReadRequest {
  const { repo, length, isBackground = false, isRelayed = false, isFromUpstream = false, isPiece = false } = options;
  const optional = { ...(repo === undefined ? {} : { repository: repo }), ...(length === undefined ? {} : { length }) };
  return { digest, offset, isBackground, isRelayed, isFromUpstream, isPiece, ...optional };
}

export function readRequestFromMessage(message: ReadRequest__Output): AskedBytes {
  const { repository: repo, length, isBackground, isRelayed, isFromUpstream, isPiece } = message;
  if (repo !== undefined && !isRepositoryName(repo)) throw new MalformedMessageError("a request names no repository");
  const options = {
    repo,
    length: length === undefined ? undefined : integer(length),
    isBackground,
    isRelayed,
    isFromUpstream,
    isPiece,
  };
  return { digest: parsedDigest(message.digest), offset: integer(message.offset), options };
}

export function fetcherFromMessage({ node }: { readonly node: string }): NodeId {
  if (isNodeId(node)) return node;
  throw new MalformedMessageError("a fetcher is not the name of a node");
}

export function bandwidthRequestFromMessage({ targetRegion }: BandwidthRequest__Output): Region {
  if (isRegion(targetRegion)) return targetRegion;
  throw new MalformedMessageError("a request names no region");
}
