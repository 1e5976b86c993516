/** Messages of the SWIM membership protocol. `news` are membership updates. */
import type { CompareAnswer, CompareAnswer__Output } from "../../proto/gen/meridian/v1/CompareAnswer.ts";
import type { CompareRequest, CompareRequest__Output } from "../../proto/gen/meridian/v1/CompareRequest.ts";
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
import type { MembersCompared, Probe, ProbeAnswer, ProbeFor } from "../ports/peers.ts";
import { bytes, MalformedMessageError, milliseconds } from "./fields.ts";

/** Maximum timeout of an indirect probe: nine probe periods, which a caller with the worst local health uses. */
const PROBE_FOR_MS_MAX = 18_000;

const DIGEST_BYTES = 16;

export function probeToMessage({ target, sentWallMs, news }: Probe): ProbeRequest {
  return { target, sentWallMs, news: newsToBytes(news) };
}

export function probeFromMessage({ target, sentWallMs, news }: ProbeRequest__Output): Probe {
  return { target: nodeFrom(target), sentWallMs: milliseconds(sentWallMs), news: newsFromBytes(news) };
}

export function probeAnswerToMessage({ receivedWallMs, answeredWallMs, news }: ProbeAnswer): ProbeAnswerMessage {
  return { receivedWallMs, answeredWallMs, news: newsToBytes(news) };
}

export function probeAnswerFromMessage({ receivedWallMs, answeredWallMs, news }: ProbeAnswer__Output): ProbeAnswer {
  return {
    receivedWallMs: milliseconds(receivedWallMs),
    answeredWallMs: milliseconds(answeredWallMs),
    news: newsFromBytes(news),
  };
}

export function probeForFromMessage({ target, address, withinMs }: ProbeForRequest__Output): ProbeFor {
  if (address.length > MEMBER_ADDRESS_LENGTH_MAX) throw new MalformedMessageError("an address is too long");
  if (withinMs > PROBE_FOR_MS_MAX) throw new MalformedMessageError("a probe must not take so long");
  return { target: nodeFrom(target), address, withinMs };
}

export function membersToldToMessage(news: readonly MemberUpdate[]): MembersTold {
  return { news: newsToBytes(news) };
}

export function membersToldFromMessage({ news }: MembersTold__Output): readonly MemberUpdate[] {
  return newsFromBytes(news);
}

export function comparedToMessage({ digest, news }: MembersCompared): CompareRequest {
  return { digest, news: newsToBytes(news) };
}

export function comparedFromMessage({ digest, news }: CompareRequest__Output): MembersCompared {
  if (digest.length !== DIGEST_BYTES) throw new MalformedMessageError(`a digest has ${DIGEST_BYTES} bytes`);
  return { digest: bytes(digest), news: newsFromBytes(news) };
}

export function compareAnswerToMessage(news: readonly MemberUpdate[] | undefined): CompareAnswer {
  return news === undefined ? { isEqual: true } : { isEqual: false, news: newsToBytes(news) };
}

export function compareAnswerFromMessage({
  isEqual,
  news,
}: CompareAnswer__Output): readonly MemberUpdate[] | undefined {
  return isEqual ? undefined : newsFromBytes(news);
}

/** An empty list, which most messages have, takes no bytes. */
function newsToBytes(news: readonly MemberUpdate[]): Uint8Array {
  return news.length === 0 ? new Uint8Array() : encodeMemberUpdates(news);
}

function newsFromBytes(buffer: Buffer): readonly MemberUpdate[] {
  return buffer.length === 0 ? [] : decodeMemberUpdates(bytes(buffer));
}

function nodeFrom(text: string): NodeId {
  if (isNodeId(text)) return text;
  throw new MalformedMessageError("a probe names no node");
}
