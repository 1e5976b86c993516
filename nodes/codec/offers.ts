import type { Offer__Output, Offer as OfferMessage } from "../../proto/gen/meridian/v1/Offer.ts";
import type { OfferRequest, OfferRequest__Output } from "../../proto/gen/meridian/v1/OfferRequest.ts";
import { isNodeId } from "../../shared/cluster/identity.ts";
import { OFFERS_PER_CALL_MAX } from "../../shared/limits.ts";
import { isRepositoryName } from "../../shared/oci/reference.ts";
import type { Offer } from "../ports/offers.ts";
import { bytes, decodeDigest, integer, MalformedMessageError } from "./fields.ts";

/** An *offer* lets a peer copy a blob ahead of its manifest. The field `follower` names the upload's streamer. */
export function offersToMessage(offers: readonly Offer[]): OfferRequest {
  return { offers: offers.map((offer) => offerToMessage(offer)) };
}

export function offersFromMessage({ offers }: OfferRequest__Output): readonly Offer[] {
  if (offers.length > OFFERS_PER_CALL_MAX) throw new MalformedMessageError("a request has too many offers");
  return offers.map((offer) => offerFromMessage(offer));
}

function offerToMessage(offer: Offer): OfferMessage {
  if (offer.kind === "upload") return { repository: offer.repo, upload: offer.upload };
  const { repo, digest, size, bytes: data, streamed } = offer;
  return {
    repository: repo,
    digest,
    size,
    ...(data === undefined ? {} : { data }),
    ...(streamed === undefined ? {} : { upload: streamed.upload, follower: streamed.by }),
  };
}

function offerFromMessage({ repository: repo, digest, size, data, upload, follower }: Offer__Output): Offer {
  if (!isRepositoryName(repo)) throw new MalformedMessageError("an offer names no repository");
  if (digest === undefined) return { kind: "upload", repo, upload: integer(upload) };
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
