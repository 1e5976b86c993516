import type {
  ForgottenAnswer as AnswerMessage,
  ForgottenAnswer__Output,
} from "../../proto/gen/meridian/v1/ForgottenAnswer.ts";
import type { ForgottenRequest, ForgottenRequest__Output } from "../../proto/gen/meridian/v1/ForgottenRequest.ts";
import { decodeKey, encodeKey } from "../../shared/crdt/change.ts";
import { decodeVersionVector, encodeVersionVector } from "../../shared/crdt/version-vector.ts";
import type { ForgottenAnswer, ForgottenQuery } from "../ports/forgotten.ts";
import { bytes, decodeOrigin, integer } from "./fields.ts";

export function forgottenQueryToMessage({ floor, versions }: ForgottenQuery): ForgottenRequest {
  return {
    floor: encodeVersionVector(floor),
    versions: versions.map(({ key, dot }) => ({ key: encodeKey(key), ...dot })),
  };
}

export function forgottenQueryFromMessage({ floor, versions }: ForgottenRequest__Output): ForgottenQuery {
  return {
    floor: decodeVersionVector(floor),
    versions: versions.map(({ key, origin, seq }) => ({
      key: decodeKey(key),
      dot: { origin: decodeOrigin(origin), seq: integer(seq) },
    })),
  };
}

export function forgottenAnswerToMessage({ isBehind, held, changes }: ForgottenAnswer): AnswerMessage {
  return { isBehind, held: encodeVersionVector(held.truncated()), changes: [...changes] };
}

export function forgottenAnswerFromMessage({ isBehind, held, changes }: ForgottenAnswer__Output): ForgottenAnswer {
  return { isBehind, held: decodeVersionVector(held), changes: changes.map(bytes) };
}
