/**
 * Wrappers around a node's peer service that change or watch its answers as they leave the machine. A peer may split a
 * session into frames as finely as it likes, and a faulty one may answer with anything. A lying node's own store is
 * intact, so a run goes on normally once the lie is over; what must never happen is that another node believes the lie.
 */
import type { NodeInfo, OpBatch, PeerService, PullFrame } from "../../nodes/ports/peers.ts";
import { mapAsync } from "../../shared/collections/map-async.ts";
import { decodeOp, encodeChange } from "../../shared/crdt/change.ts";
import { hlcOf } from "../../shared/crdt/hlc.ts";

/**
 * What a lying node sends. `ops`: a different op under the same dot. `bytes`: a blob or manifest with a flipped bit.
 * `short`: a truncated one that is presented as complete. `claims`: a catch-up session without its changes.
 */
export type Lie = "ops" | "bytes" | "short" | "claims";

/** Sends each register of a session in a frame of its own, as any peer may. */
export function chopped(service: PeerService): PeerService {
  return (caller) => {
    const calls = service(caller);
    return { ...calls, pull: (have, signal) => oneByOne(calls.pull(have, signal)) };
  };
}

/** Calls `onSent` with each chunk of a blob that leaves the node. */
export function tapped(service: PeerService, onSent?: (chunk: Uint8Array, receiver: NodeInfo) => void): PeerService {
  if (onSent === undefined) return service;
  return (caller) => {
    const calls = service(caller);
    const tap = (chunk: Uint8Array): Uint8Array => {
      onSent(chunk, caller);
      return chunk;
    };
    return {
      ...calls,
      readUpload: (...read) => mapAsync(calls.readUpload(...read), tap),
      readBatch: (...read) => mapAsync(calls.readBatch(...read), tap),
      readBlob: (...read) => mapAsync(calls.readBlob(...read), tap),
    };
  };
}

/** Falsifies each answer as `lieNow` says at that moment. */
export function lying(service: PeerService, lieNow: () => Lie | undefined): PeerService {
  const twisted = (batch: OpBatch): OpBatch => (lieNow() === "ops" ? { ...batch, ops: batch.ops.map(otherOp) } : batch);
  return (caller) => {
    const calls = service(caller);
    return {
      ...calls,
      replicate: (acks, signal) =>
        mapAsync(calls.replicate(acks, signal), (frame) =>
          frame.kind === "ops" ? { ...frame, batch: twisted(frame.batch) } : frame,
        ),
      readUpload: (...read) => mapAsync(calls.readUpload(...read), (chunk) => twistedBytes(chunk, lieNow())),
      pull: (have, signal) =>
        mapAsync(calls.pull(have, signal), (frame) => {
          if (frame.kind === "live" && lieNow() === "claims") return { ...frame, changes: [] };
          return frame.kind === "ops" ? { ...frame, batch: twisted(frame.batch) } : frame;
        }),
      readBatch: (...read) => mapAsync(calls.readBatch(...read), (chunk) => twistedBytes(chunk, lieNow())),
      readBlob: (...read) => mapAsync(calls.readBlob(...read), (chunk) => twistedBytes(chunk, lieNow())),
    };
  };
}

/** The same op with a timestamp that is one tick later. */
function otherOp(bytes: Uint8Array): Uint8Array {
  const op = decodeOp(bytes);
  const versions = op.register.versions.map((version) => ({ ...version, hlc: hlcOf(version.hlc + 1n) }));
  return encodeChange({ ...op, register: { ...op.register, versions } });
}

function twistedBytes(chunk: Uint8Array, lie: Lie | undefined): Uint8Array {
  if (lie === "short") return chunk.subarray(0, chunk.length >> 1);
  if (lie !== "bytes") return chunk;
  const twisted = Uint8Array.from(chunk);
  const at = twisted.length >> 1;
  twisted[at] = (twisted[at] ?? 0) ^ 1;
  return twisted;
}

async function* oneByOne(frames: AsyncIterable<PullFrame>): AsyncGenerator<PullFrame, void> {
  for await (const frame of frames) {
    if (frame.kind !== "live") yield frame;
    else for (const change of frame.changes) yield { kind: "live", changes: [change] };
  }
}
