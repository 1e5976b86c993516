import type { Offer__Output, Offer as OfferMessage } from "../../proto/gen/meridian/v1/Offer.ts";
import type { OfferRequest, OfferRequest__Output } from "../../proto/gen/meridian/v1/OfferRequest.ts";
import type { ReadUploadRequest__Output } from "../../proto/gen/meridian/v1/ReadUploadRequest.ts";
import type {
  UploadProgress__Output,
  UploadProgress as UploadProgressMessage,
} from "../../proto/gen/meridian/v1/UploadProgress.ts";
import { isNodeId } from "../../shared/cluster/identity.ts";
import { OFFERS_PER_CALL_MAX } from "../../shared/limits.ts";
import type { ByteSpan } from "../../shared/oci/byte-range.ts";
import { isRepositoryName } from "../../shared/oci/reference.ts";
import type { Offer, UploadProgress } from "../ports/offers.ts";
import { bytes, decodeDigest, integer, MalformedMessageError } from "./fields.ts";

/** An *offer* lets a peer copy a blob ahead of its manifest. The field `follower` names the upload's streamer. */
export function offersToMessage(offers: readonly Offer[]): OfferRequest {
  return { offers: offers.map((offer) => offerToMessage(offer)) };
}

export function offersFromMessage({ offers }: OfferRequest__Output): readonly Offer[] {
  if (offers.length > OFFERS_PER_CALL_MAX) throw new MalformedMessageError("a request has too many offers");
  return offers.map((offer) => offerFromMessage(offer));
}

export function uploadSpanFromMessage({ start, end }: ReadUploadRequest__Output): ByteSpan | undefined {
  if (end === undefined) return undefined;
  if (integer(start) > integer(end)) throw new MalformedMessageError("a span ends before its start");
  return { start: integer(start), end: integer(end) };
}

export function uploadProgressToMessage({ expected, ...progress }: UploadProgress): UploadProgressMessage {
  return expected === undefined
    ? progress
    : { ...progress, expectedDigest: expected.digest, expectedSize: expected.size };
}

export function uploadProgressFromMessage(message: UploadProgress__Output): UploadProgress {
  const { size, isUrgent, expectedDigest: digest, expectedSize, isCommitted } = message;
  const expected = digest === undefined ? undefined : { digest: decodeDigest(digest), size: integer(expectedSize) };
  return { size: integer(size), isUrgent, expected, isCommitted };
}

function offerToMessage(offer: Offer): OfferMessage {
  if (offer.kind === "upload") return { repository: offer.repo, upload: offer.upload, isPaced: offer.isPaced };
  const { repo, digest, size, bytes: data, streamed } = offer;
  return {
    repository: repo,
    digest,
    size,
    ...(data === undefined ? {} : { data }),
    ...(streamed === undefined ? {} : { upload: streamed.upload, follower: streamed.by }),
  };
}

function offerFromMessage(message: Offer__Output): Offer {
  const { repository: repo, digest, size, data, upload, follower, isPaced } = message;
  if (!isRepositoryName(repo)) throw new MalformedMessageError("an offer names no repository");
  if (digest === undefined) return { kind: "upload", repo, upload: integer(upload), isPaced };
  if (follower !== undefined && !isNodeId(follower)) throw new MalformedMessageError("an offer names no node");
  return {
    kind: "blob",
    repo,
    digest: decodeDigest(digest),
    size: integer(size),
    bytes: data === undefined ? undefined : bytes(data),
    streamed: follower === undefined ? undefined : { upload: integer(upload), by: follower },
  };
}
