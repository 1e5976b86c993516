/** Messages that query one image at a peer. A *lease* temporarily keeps retention rules from deleting the image. */
import type { ImageRequest, ImageRequest__Output } from "../../proto/gen/meridian/v1/ImageRequest.ts";
import type { ImageState__Output, ImageState as ImageStateMessage } from "../../proto/gen/meridian/v1/ImageState.ts";
import { decodeVersionVector, encodeVersionVector } from "../../shared/crdt/version-vector.ts";
import { isDigest } from "../../shared/oci/digest.ts";
import { isRepositoryName, isTag, type Reference, type RepositoryName } from "../../shared/oci/reference.ts";
import type { ImageState, Lease } from "../ports/peers.ts";
import { decodeDigest, integer, MalformedMessageError } from "./fields.ts";

export type ImageArgs = { readonly repo: RepositoryName; readonly reference: Reference };

export function imageRequestToMessage(repo: RepositoryName, reference: Reference): ImageRequest {
  return { repository: repo, reference: reference.kind === "tag" ? reference.tag : reference.digest };
}

export function imageRequestFromMessage({
  repository: repo,
  reference,
}: Pick<ImageRequest__Output, "repository" | "reference">): ImageArgs {
  if (!isRepositoryName(repo)) throw new MalformedMessageError("a request names no repository");
  if (isDigest(reference)) return { repo, reference: { kind: "digest", digest: reference } };
  if (isTag(reference)) return { repo, reference: { kind: "tag", tag: reference } };
  throw new MalformedMessageError("a request names neither a tag nor a digest");
}

export function lookupArgsFromMessage(
  message: ImageRequest__Output,
  signal: AbortSignal,
): [RepositoryName, Reference, AbortSignal] {
  const { repo, reference } = imageRequestFromMessage(message);
  return [repo, reference, signal];
}

export function leaseToMessage(lease: Lease | undefined): ImageRequest {
  return { leasesManifests: lease === "manifests", leasesBlobs: lease === "blobs" };
}

export function leaseFromMessage({ leasesManifests, leasesBlobs }: ImageRequest__Output): Lease | undefined {
  if (leasesBlobs) return "blobs";
  return leasesManifests ? "manifests" : undefined;
}

export function imageStateToMessage(state: ImageState): ImageStateMessage {
  const { digest, seen, missing, ...rest } = state;
  return {
    ...rest,
    ...(seen === undefined ? {} : { seen: encodeVersionVector(seen) }),
    ...(digest === undefined ? {} : { digest }),
    missing: [...missing],
  };
}

export function imageStateFromMessage(message: ImageState__Output): ImageState {
  return {
    digest: message.digest === undefined ? undefined : decodeDigest(message.digest),
    ...(message.seen.length === 0 ? {} : { seen: decodeVersionVector(message.seen) }),
    ...(message.blocked === undefined ? {} : { blocked: message.blocked }),
    ...(message.defect === undefined ? {} : { defect: message.defect }),
    isKnown: message.isKnown,
    blobsTotal: integer(message.blobsTotal),
    blobsHeld: integer(message.blobsHeld),
    bytesTotal: integer(message.bytesTotal),
    bytesHeld: integer(message.bytesHeld),
    missing: message.missing.map((blob) => ({ digest: decodeDigest(blob.digest), size: integer(blob.size) })),
  };
}
