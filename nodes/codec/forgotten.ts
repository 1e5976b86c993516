import type {
  ForgottenAnswer as AnswerMessage,
  ForgottenAnswer__Output,
} from "../../proto/gen/meridian/v1/ForgottenAnswer.ts";
import type { ForgottenRequest, ForgottenRequest__Output } from "../../proto/gen/meridian/v1/ForgottenRequest.ts";
import { decodeKey, encodeKey } from "../../shared/crdt/change.ts";
import { decodeVersionVector, encodeVersionVector } from "../../shared/crdt/version-vector.ts";
import type { ForgottenAnswer, ForgottenQuery, KeyedDot } from "../ports/forgotten.ts";
import { bytes, decodeOrigin, integer } from "./fields.ts";

export function forgottenQueryToMessage({ floor, versions, replaced }: ForgottenQuery): ForgottenRequest {
  const encode = ({ key, dot }: KeyedDot) => ({ key: encodeKey(key), ...dot });
  return { floor: encodeVersionVector(floor), versions: versions.map(encode), replaced: replaced.map(encode) };
}

export function forgottenQueryFromMessage({ floor, versions, replaced }: ForgottenRequest__Output): ForgottenQuery {
  const decode = ({ key, origin, seq }: (typeof versions)[number]): KeyedDot => ({
    key: decodeKey(key),
    dot: { origin: decodeOrigin(origin), seq: integer(seq) },
  });
  return { floor: decodeVersionVector(floor), versions: versions.map(decode), replaced: replaced.map(decode) };
}

export function forgottenAnswerToMessage({ isBehind, held, changes }: ForgottenAnswer): AnswerMessage {
  return { isBehind, held: encodeVersionVector(held.truncated()), changes: [...changes] };
}

export function forgottenAnswerFromMessage({ isBehind, held, changes }: ForgottenAnswer__Output): ForgottenAnswer {
  return { isBehind, held: decodeVersionVector(held), changes: changes.map(bytes) };
}
