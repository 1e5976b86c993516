/** Messages that carry ops. `held` and `have` are version vectors, `closed` is a watermark, `chain` a hash chain. */
import type { Chain__Output } from "../../proto/gen/meridian/v1/Chain.ts";
import type { OpBatch__Output } from "../../proto/gen/meridian/v1/OpBatch.ts";
import type {
  PublisherFrame__Output,
  PublisherFrame as PublisherFrameMessage,
} from "../../proto/gen/meridian/v1/PublisherFrame.ts";
import type { PullFrame__Output, PullFrame as PullFrameMessage } from "../../proto/gen/meridian/v1/PullFrame.ts";
import type { PullRequest, PullRequest__Output } from "../../proto/gen/meridian/v1/PullRequest.ts";
import type {
  SubscriberFrame__Output,
  SubscriberFrame as SubscriberFrameMessage,
} from "../../proto/gen/meridian/v1/SubscriberFrame.ts";
import type { Want__Output } from "../../proto/gen/meridian/v1/Want.ts";
import type { Origin } from "../../shared/cluster/identity.ts";
import {
  type Dot,
  decodeVersionVector,
  encodeVersionVector,
  VECTOR_HASH_BYTES,
  type VersionVector,
} from "../../shared/crdt/version-vector.ts";
import { unreachable } from "../../shared/invariant.ts";
import { OP_BATCH_OPS_MAX, UNAPPLIED_MAX, VECTOR_ORIGINS_MAX } from "../../shared/limits.ts";
import type { OpBatch, PublisherFrame, PullFrame, SubscriberFrame, WantedOrigin } from "../ports/peers.ts";
import { bytes, decodeOrigin, integer, MalformedMessageError, milliseconds, required } from "./fields.ts";
import { pack, unpack } from "./pack.ts";

const CHAIN_BYTES = 16;
/** Largest value of the 32-bit field, about 50 days; anything above it is sent as this. */
const CLOSED_AGO_MS_MAX = 2 ** 32 - 1;

export function subscriberFrameToMessage(frame: SubscriberFrame): SubscriberFrameMessage {
  switch (frame.kind) {
    case "ack":
      return { ack: { held: encodeVersionVector(frame.held) } };
    case "want":
      return { want: { origins: [...frame.wanted] } };
    case "credit":
      return { credit: { granted: frame.granted } };
    case "ask":
      return { ask: {} };
    default:
      return unreachable(frame);
  }
}

export function subscriberFrameFromMessage(message: SubscriberFrame__Output): SubscriberFrame {
  switch (message.frame) {
    case "ack":
      return { kind: "ack", held: decodeVersionVector(required(message.ack, "a frame holds no ack").held) };
    case "want":
      return { kind: "want", wanted: wantedFromMessage(required(message.want, "a frame wants nothing")) };
    case "credit":
      return { kind: "credit", granted: integer(required(message.credit, "a frame grants nothing").granted) };
    case "ask":
      return { kind: "ask" };
    case undefined:
      throw new MalformedMessageError("a subscriber sent a frame of no known kind");
    default:
      return unreachable(message.frame);
  }
}

function wantedFromMessage({ origins }: Want__Output): readonly WantedOrigin[] {
  if (origins.length > VECTOR_ORIGINS_MAX) throw new MalformedMessageError("a subscriber wants too many origins");
  return origins.map(({ origin, after }) => ({ origin: decodeOrigin(origin), after: integer(after) }));
}

export function publisherFrameToMessage(frame: PublisherFrame): PublisherFrameMessage {
  switch (frame.kind) {
    case "ops":
      return { ops: batchToMessage(frame.batch) };
    case "heads": {
      const { held, chains } = frame;
      return { heads: { held: encodeVersionVector(held), chains: chainsToMessages(chains), ...timesToMessage(frame) } };
    }
    case "heartbeat": {
      const { hash } = frame;
      return { heartbeat: { ...(hash === undefined ? {} : { hash }), ...timesToMessage(frame) } };
    }
    case "lost":
      return { lost: { origin: frame.origin } };
    default:
      return unreachable(frame);
  }
}

type FrameTimes = { readonly closedAgoMs: number | undefined; readonly sentMs: number | undefined };

function timesToMessage({ closedAgoMs, sentMs }: FrameTimes): {
  readonly closedAgoMs?: number;
  readonly sentMs?: number;
} {
  const ago = closedAgoMs === undefined ? {} : { closedAgoMs: Math.min(Math.ceil(closedAgoMs), CLOSED_AGO_MS_MAX) };
  return sentMs === undefined ? ago : { ...ago, sentMs };
}

export function publisherFrameFromMessage(message: PublisherFrame__Output): PublisherFrame {
  switch (message.frame) {
    case "ops":
      return { kind: "ops", batch: batchFromMessage(required(message.ops, "a frame holds no ops")) };
    case "heads": {
      const { held, chains, closedAgoMs, sentMs } = required(message.heads, "a frame holds no heads");
      const times = { closedAgoMs, sentMs: decodeSentMs(sentMs) };
      return { kind: "heads", held: decodeVersionVector(held), chains: chainsFromMessages(chains), ...times };
    }
    case "heartbeat": {
      const { hash, closedAgoMs, sentMs } = required(message.heartbeat, "a frame holds no heartbeat");
      const times = { closedAgoMs, sentMs: decodeSentMs(sentMs) };
      return { kind: "heartbeat", hash: hash === undefined ? undefined : decodeVectorHash(hash), ...times };
    }
    case "lost":
      return { kind: "lost", origin: decodeOrigin(required(message.lost, "a frame has lost nothing").origin) };
    case undefined:
      throw new MalformedMessageError("a publisher sent a frame of no known kind");
    default:
      return unreachable(message.frame);
  }
}

function decodeSentMs(sentMs: number | undefined): number | undefined {
  return sentMs === undefined ? undefined : milliseconds(sentMs);
}

export function pullRequestToMessage(have: VersionVector): PullRequest {
  return { have: encodeVersionVector(have) };
}

export function pullRequestFromMessage({ have }: PullRequest__Output): VersionVector {
  return decodeVersionVector(have);
}

export function pullFrameToMessage(frame: PullFrame): PullFrameMessage {
  switch (frame.kind) {
    case "ops": {
      const { ops, ...rest } = frame.batch;
      return { ops: { ...rest, packed: pack(ops) } };
    }
    case "live":
      return { live: { packed: pack(frame.changes) } };
    case "unapplied": {
      const ops = frame.ops.map(({ dot: { origin, seq }, bytes: op }) => ({ origin, seq, op }));
      return { unapplied: { ops, registers: [...frame.registers] } };
    }
    case "end": {
      return { end: { held: encodeVersionVector(frame.held), chains: chainsToMessages(frame.chains) } };
    }
    default:
      return unreachable(frame);
  }
}

export function pullFrameFromMessage(message: PullFrame__Output): PullFrame {
  switch (message.frame) {
    case "ops":
      return { kind: "ops", batch: batchFromMessage(required(message.ops, "a frame holds no ops")) };
    case "live": {
      const { packed } = required(message.live, "a frame holds no changes");
      return { kind: "live", changes: unpack(packed) };
    }
    case "unapplied": {
      const { ops, registers } = required(message.unapplied, "a frame holds nothing unapplied");
      if (ops.length + registers.length > UNAPPLIED_MAX) throw new MalformedMessageError("too much is unapplied");
      return {
        kind: "unapplied",
        ops: ops.map(({ origin, seq, op }) => ({ dot: dotFromMessage(origin, seq), bytes: bytes(op) })),
        registers: registers.map((register) => bytes(register)),
      };
    }
    case "end": {
      const { held, chains } = required(message.end, "a frame holds no end");
      return {
        kind: "end",
        held: decodeVersionVector(held),
        chains: chainsFromMessages(chains),
      };
    }
    case undefined:
      throw new MalformedMessageError("a source sent a frame of no known kind");
    default:
      return unreachable(message.frame);
  }
}

function batchToMessage(batch: OpBatch): NonNullable<PullFrameMessage["ops"]> {
  return { origin: batch.origin, from: batch.from, ops: [...batch.ops], chain: batch.chain, base: batch.base };
}

function batchFromMessage(message: OpBatch__Output): OpBatch {
  const from = integer(message.from);
  if (from < 1) throw new MalformedMessageError("ops are numbered from 1");
  if (message.ops.length > OP_BATCH_OPS_MAX) throw new MalformedMessageError("a batch has too many ops");
  return {
    origin: decodeOrigin(message.origin),
    from,
    ops: message.packed.length > 0 ? unpack(message.packed) : message.ops.map((op) => bytes(op)),
    // Empty when the sender does not know the chain.
    chain: message.chain.length === 0 ? new Uint8Array() : decodeChain(message.chain),
    base: message.base.length === 0 ? new Uint8Array() : decodeChain(message.base),
  };
}

function chainsToMessages(chains: ReadonlyMap<Origin, Uint8Array>): { origin: string; chain: Uint8Array }[] {
  return [...chains].map(([origin, chain]) => ({ origin, chain }));
}

function chainsFromMessages(chains: readonly Chain__Output[]): ReadonlyMap<Origin, Uint8Array> {
  return new Map(chains.map(({ origin, chain }) => [decodeOrigin(origin), decodeChain(chain)]));
}

function dotFromMessage(origin: string, text: string): Dot {
  const seq = integer(text);
  if (seq < 1) throw new MalformedMessageError("ops are numbered from 1");
  return { origin: decodeOrigin(origin), seq };
}

function decodeVectorHash(buffer: Buffer): Uint8Array {
  if (buffer.length === VECTOR_HASH_BYTES) return bytes(buffer);
  throw new MalformedMessageError(`the hash of a vector has ${VECTOR_HASH_BYTES} bytes`);
}

function decodeChain(buffer: Buffer): Uint8Array {
  if (buffer.length !== CHAIN_BYTES) throw new MalformedMessageError(`a hash chain has ${CHAIN_BYTES} bytes`);
  return bytes(buffer);
}
