import type {
  BatchRequest__Output,
  BatchRequest as BatchRequestMessage,
} from "../../proto/gen/meridian/v1/BatchRequest.ts";
import { BATCH_BLOBS_MAX, BATCHED_BLOB_BYTES_MAX } from "../../shared/limits.ts";
import { isRepositoryName } from "../../shared/oci/reference.ts";
import type { BatchRequest } from "../ports/peers.ts";
import { integer, MalformedMessageError, parsedDigest } from "./fields.ts";

export function batchRequestToMessage({ blobs, isRelayed, isBackfill }: BatchRequest): BatchRequestMessage {
  const items = blobs.map(({ digest, size, repo }) =>
    repo === undefined ? { digest, size } : { digest, size, repository: repo },
  );
  return { blobs: items, isRelayed, isBackfill };
}

export function batchRequestFromMessage({ blobs, isRelayed, isBackfill }: BatchRequest__Output): BatchRequest {
  if (blobs.length > BATCH_BLOBS_MAX) throw new MalformedMessageError(`a batch has more than ${BATCH_BLOBS_MAX} blobs`);
  const items = blobs.map(({ digest, size, repository: repo }) => {
    if (repo !== undefined && !isRepositoryName(repo)) throw new MalformedMessageError("a request names no repository");
    if (integer(size) > BATCHED_BLOB_BYTES_MAX) throw new MalformedMessageError("a blob is too large for a batch");
    return { digest: parsedDigest(digest), size: integer(size), repo };
  });
  return { blobs: items, isRelayed, isBackfill };
}
