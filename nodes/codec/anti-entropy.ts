/** Anti-entropy messages: 128-bit checksums of registers, by lane and lane group. `held` is a version vector. */
import type {
  AuditAnswer__Output,
  AuditAnswer as AuditAnswerMessage,
} from "../../proto/gen/meridian/v1/AuditAnswer.ts";
import type {
  AuditLaneFrame__Output,
  AuditLaneFrame as AuditLaneFrameMessage,
} from "../../proto/gen/meridian/v1/AuditLaneFrame.ts";
import type { AuditLaneRequest, AuditLaneRequest__Output } from "../../proto/gen/meridian/v1/AuditLaneRequest.ts";
import type { AuditRequest, AuditRequest__Output } from "../../proto/gen/meridian/v1/AuditRequest.ts";
import { decodeVersionVector, encodeVersionVector } from "../../shared/crdt/version-vector.ts";
import { unreachable } from "../../shared/invariant.ts";
import { ANTI_ENTROPY_GROUPS, ANTI_ENTROPY_LANES } from "../../shared/limits.ts";
import type { AuditAnswer, AuditQuery, LaneFrame } from "../ports/peers.ts";
import { MalformedMessageError, required } from "./fields.ts";
import { pack, unpack } from "./pack.ts";

const SUM_BYTES = 16;

export function auditRequestToMessage(query: AuditQuery): AuditRequest {
  if (query.kind === "lanes") return { groups: [...query.groups] };
  const { root, isRoutine } = query;
  return { root: sumsToBytes([root]), ...(isRoutine === true ? { isRoutine } : {}) };
}

export function auditRequestFromMessage({ root, groups, isRoutine }: AuditRequest__Output): AuditQuery {
  if (root !== undefined) {
    const [sum, ...others] = sumsFromBytes(root);
    if (sum === undefined || others.length > 0) throw new MalformedMessageError("an audit compares one total");
    return { kind: "groups", root: sum, ...(isRoutine ? { isRoutine } : {}) };
  }
  const areValid = groups.length <= ANTI_ENTROPY_GROUPS && groups.every((group) => group < ANTI_ENTROPY_GROUPS);
  if (!areValid) throw new MalformedMessageError("an audit asks for groups of lanes that there are, each once");
  return { kind: "lanes", groups };
}

export function auditAnswerToMessage({ isReady, held, sums }: AuditAnswer): AuditAnswerMessage {
  return { isReady, held: encodeVersionVector(held), sums: sumsToBytes(sums) };
}

export function auditAnswerFromMessage({ isReady, held, sums }: AuditAnswer__Output): AuditAnswer {
  if (sums.length > ANTI_ENTROPY_LANES * SUM_BYTES) {
    throw new MalformedMessageError("an audit tells more sums than lanes");
  }
  return { isReady, held: decodeVersionVector(held), sums: sumsFromBytes(sums) };
}

type LaneArgs = [lane: number, known: readonly bigint[]];

export function auditLaneRequestToMessage(lane: number, known: readonly bigint[]): AuditLaneRequest {
  return { lane, known: sumsToBytes(known) };
}

export function auditLaneRequestFromMessage({ lane, known }: AuditLaneRequest__Output): LaneArgs {
  if (lane >= ANTI_ENTROPY_LANES) throw new MalformedMessageError("an audit asks for a lane that there is");
  return [lane, sumsFromBytes(known)];
}

export function laneFrameToMessage(frame: LaneFrame): AuditLaneFrameMessage {
  switch (frame.kind) {
    case "changes":
      return { changes: { packed: pack(frame.changes) } };
    case "unknown":
      return { unknown: { fingerprints: sumsToBytes(frame.fingerprints) } };
    default:
      return unreachable(frame);
  }
}

export function laneFrameFromMessage(message: AuditLaneFrame__Output): LaneFrame {
  if (message.frame === "changes") {
    const { packed } = required(message.changes, "a frame holds no changes");
    return { kind: "changes", changes: unpack(packed) };
  }
  const { fingerprints } = required(message.unknown, "an audit brought a frame of no known kind");
  return { kind: "unknown", fingerprints: sumsFromBytes(fingerprints) };
}

function sumsToBytes(sums: readonly bigint[]): Buffer {
  const buffer = Buffer.alloc(sums.length * SUM_BYTES);
  for (const [index, sum] of sums.entries()) {
    buffer.writeBigUInt64BE(sum >> 64n, index * SUM_BYTES);
    buffer.writeBigUInt64BE(BigInt.asUintN(64, sum), index * SUM_BYTES + 8);
  }
  return buffer;
}

function sumsFromBytes(buffer: Buffer): readonly bigint[] {
  if (buffer.length % SUM_BYTES !== 0) throw new MalformedMessageError(`sums have ${SUM_BYTES} bytes each`);
  return Array.from({ length: buffer.length / SUM_BYTES }, (_, index) => {
    const at = index * SUM_BYTES;
    return (buffer.readBigUInt64BE(at) << 64n) | buffer.readBigUInt64BE(at + 8);
  });
}
