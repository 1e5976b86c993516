import type { StoreCheckPage__Output } from "../../proto/gen/meridian/v1/StoreCheckPage.ts";
import type { StoreCheckRequest__Output } from "../../proto/gen/meridian/v1/StoreCheckRequest.ts";
import type { StoreCheckPage, StoreCheckRequest } from "../ports/peers.ts";
import { integer, parsedDigest } from "./fields.ts";

export function storeCheckRequestFromMessage({ after, isDeep }: StoreCheckRequest__Output): StoreCheckRequest {
  return { after: after === "" ? undefined : parsedDigest(after), isDeep };
}

export function storeCheckPageFromMessage({ next, blobs, bytes, faults }: StoreCheckPage__Output): StoreCheckPage {
  return {
    next: next === "" ? undefined : parsedDigest(next),
    blobs: integer(blobs),
    bytes: integer(bytes),
    faults: integer(faults),
  };
}
