/** Messages of the SWIM membership protocol, and of departures. `news` are membership updates. */
import type { CompareAnswer, CompareAnswer__Output } from "../../proto/gen/meridian/v1/CompareAnswer.ts";
import type { CompareRequest, CompareRequest__Output } from "../../proto/gen/meridian/v1/CompareRequest.ts";
import type { DepartAnswer, DepartAnswer__Output } from "../../proto/gen/meridian/v1/DepartAnswer.ts";
import type { DepartRequest__Output } from "../../proto/gen/meridian/v1/DepartRequest.ts";
import type { MembersTold, MembersTold__Output } from "../../proto/gen/meridian/v1/MembersTold.ts";
import type {
  ProbeAnswer__Output,
  ProbeAnswer as ProbeAnswerMessage,
} from "../../proto/gen/meridian/v1/ProbeAnswer.ts";
import type { ProbeForRequest__Output } from "../../proto/gen/meridian/v1/ProbeForRequest.ts";
import type { ProbeRequest, ProbeRequest__Output } from "../../proto/gen/meridian/v1/ProbeRequest.ts";
import { isNodeId, type NodeId } from "../../shared/cluster/identity.ts";
import type { MemberUpdate } from "../../shared/cluster/member.ts";
import { decodeMemberUpdates, encodeMemberUpdates } from "../../shared/cluster/member-updates.ts";
import { MEMBER_ADDRESS_LENGTH_MAX } from "../../shared/limits.ts";
import type {
  CompareMembersRequest,
  DepartureRefusal,
  DepartureRequest,
  Probe,
  ProbeAnswer,
  ProbeFor,
} from "../ports/peers.ts";
import { bytes, MalformedMessageError, milliseconds } from "./fields.ts";

/** Maximum timeout of an indirect probe: nine probe periods, the largest Lifeguard local health multiplier. */
const INDIRECT_PROBE_MS_MAX = 18_000;

const DIGEST_BYTES = 16;

export function probeToMessage({ target, sentWallMs, news }: Probe): ProbeRequest {
  return { target, sentWallMs, news: updatesToBytes(news) };
}

export function probeFromMessage({ target, sentWallMs, news }: ProbeRequest__Output): Probe {
  return { target: decodeNodeId(target), sentWallMs: milliseconds(sentWallMs), news: updatesFromBytes(news) };
}

export function probeAnswerToMessage({ receivedWallMs, answeredWallMs, news }: ProbeAnswer): ProbeAnswerMessage {
  return { receivedWallMs, answeredWallMs, news: updatesToBytes(news) };
}

export function probeAnswerFromMessage({ receivedWallMs, answeredWallMs, news }: ProbeAnswer__Output): ProbeAnswer {
  return {
    receivedWallMs: milliseconds(receivedWallMs),
    answeredWallMs: milliseconds(answeredWallMs),
    news: updatesFromBytes(news),
  };
}

export function probeForFromMessage({ target, address, withinMs }: ProbeForRequest__Output): ProbeFor {
  if (address.length > MEMBER_ADDRESS_LENGTH_MAX) throw new MalformedMessageError("an address is too long");
  if (withinMs > INDIRECT_PROBE_MS_MAX) throw new MalformedMessageError("a probe must not take so long");
  return { target: decodeNodeId(target), address, withinMs };
}

export function gossipToMessage(news: readonly MemberUpdate[]): MembersTold {
  return { news: updatesToBytes(news) };
}

export function gossipFromMessage({ news }: MembersTold__Output): readonly MemberUpdate[] {
  return updatesFromBytes(news);
}

export function compareRequestToMessage({ digest, news }: CompareMembersRequest): CompareRequest {
  return { digest, news: updatesToBytes(news) };
}

export function compareRequestFromMessage({ digest, news }: CompareRequest__Output): CompareMembersRequest {
  if (digest.length !== DIGEST_BYTES) throw new MalformedMessageError(`a digest has ${DIGEST_BYTES} bytes`);
  return { digest: bytes(digest), news: updatesFromBytes(news) };
}

export function compareAnswerToMessage(news: readonly MemberUpdate[] | undefined): CompareAnswer {
  return news === undefined ? { isEqual: true } : { isEqual: false, news: updatesToBytes(news) };
}

export function compareAnswerFromMessage({
  isEqual,
  news,
}: CompareAnswer__Output): readonly MemberUpdate[] | undefined {
  return isEqual ? undefined : updatesFromBytes(news);
}

/** An empty list, which most messages have, takes no bytes. */
function updatesToBytes(news: readonly MemberUpdate[]): Uint8Array {
  return news.length === 0 ? new Uint8Array() : encodeMemberUpdates(news);
}

function updatesFromBytes(buffer: Buffer): readonly MemberUpdate[] {
  return buffer.length === 0 ? [] : decodeMemberUpdates(bytes(buffer));
}

function decodeNodeId(text: string): NodeId {
  if (isNodeId(text)) return text;
  throw new MalformedMessageError("a probe names no node");
}

export function departureFromMessage({ node, action, isForced }: DepartRequest__Output): DepartureRequest {
  if (action === "leave" || action === "check-leave" || action === "rejoin") return { node, action, isForced };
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
