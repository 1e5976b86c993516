import type { HoldRequest as HoldMessage, HoldRequest__Output } from "../../proto/gen/meridian/v1/HoldRequest.ts";
import { isCausalToken } from "../../shared/crdt/causal-token.ts";
import type { HoldRequest } from "../ports/peers.ts";
import { haveRequestFromMessage, haveRequestToMessage } from "./blobs.ts";
import { MalformedMessageError, parsedDigest, present } from "./fields.ts";

export function holdRequestToMessage({ repo, manifest, token, blobs, isUrgent }: HoldRequest): HoldMessage {
  return { blobs: haveRequestToMessage(repo, blobs), manifest, token: token ?? "", isUrgent };
}

export function holdRequestFromMessage({ blobs, manifest, token, isUrgent }: HoldRequest__Output): HoldRequest {
  const { repo, digests } = haveRequestFromMessage(present(blobs, "a request names no blobs"));
  if (token !== "" && !isCausalToken(token)) throw new MalformedMessageError("a request has a malformed causal token");
  return {
    repo: present(repo, "a request names no repository"),
    manifest: parsedDigest(manifest),
    token: token === "" ? undefined : token,
    blobs: digests,
    isUrgent,
  };
}
