import type { DepartAnswer, DepartAnswer__Output } from "../../proto/gen/meridian/v1/DepartAnswer.ts";
import type { DepartRequest__Output } from "../../proto/gen/meridian/v1/DepartRequest.ts";
import type { DepartureRefusal, DepartureRequest } from "../ports/peers.ts";
import { MalformedMessageError } from "./fields.ts";

export function departureFromMessage({ node, action }: DepartRequest__Output): DepartureRequest {
  if (action === "leave" || action === "rejoin") return { node, action };
  throw new MalformedMessageError("a request names no known action");
}

export function refusalToMessage(refusal: DepartureRefusal | undefined): DepartAnswer {
  if (refusal === undefined) return {};
  return { refusal: refusal.message, isConflict: refusal.isConflict, detailJson: JSON.stringify(refusal.detail ?? {}) };
}

export function refusalFromMessage({
  refusal,
  isConflict,
  detailJson,
}: DepartAnswer__Output): DepartureRefusal | undefined {
  if (refusal === undefined) return undefined;
  const detail: unknown = JSON.parse(detailJson);
  return { isConflict, message: refusal, detail };
}
