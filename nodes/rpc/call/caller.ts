/** Identifies the caller by the `NodeInfo` header that every call carries. */
import { type Metadata, status } from "@grpc/grpc-js";
import type { NodeInfo__Output } from "../../../proto/gen/meridian/v1/NodeInfo.ts";
import { noCommonProtocol } from "../../../shared/cluster/no-common-protocol.ts";
import { nodeInfoFromMessage } from "../../codec/control.ts";
import { MalformedMessageError } from "../../codec/fields.ts";
import type { NodeInfo } from "../../ports/peers.ts";
import { StatusError } from "./status.ts";

/** Metadata entry with the caller's serialised NodeInfo. gRPC requires the suffix `-bin` for binary entries. */
export const NODE_INFO_HEADER = "meridian-greeting-bin";
/** Metadata entry with the name of the node that the caller expects. A proxy may send each connection elsewhere. */
export const CALLEE_HEADER = "meridian-callee";

/**
 * @throws {StatusError} UNAUTHENTICATED without the header, FAILED_PRECONDITION when the caller belongs to another
 * cluster or has no protocol version in common with this node, UNAVAILABLE when the call is meant for another node.
 * @throws {MalformedMessageError}
 */
export function identifyCaller(
  metadata: Metadata,
  deserialize: (bytes: Buffer) => NodeInfo__Output,
  self: NodeInfo,
): NodeInfo {
  const [header] = metadata.get(NODE_INFO_HEADER);
  if (!Buffer.isBuffer(header)) throw new StatusError(status.UNAUTHENTICATED, "the caller did not identify itself");

  const caller = nodeInfoFromMessage(parseHeader(header, deserialize));
  if (caller.cluster !== self.cluster) {
    throw new StatusError(
      status.FAILED_PRECONDITION,
      `${self.node} belongs to cluster ${self.cluster}, ${caller.node} to ${caller.cluster}`,
    );
  }
  const { protocol: ours } = self;
  const { protocol: theirs } = caller;
  if (theirs.max < ours.min || theirs.min > ours.max) {
    throw new StatusError(status.FAILED_PRECONDITION, noCommonProtocol(self, caller));
  }
  const [callee = self.node] = metadata.get(CALLEE_HEADER);
  if (callee !== self.node) {
    const advice = "`advertise.peer` and `routes` must each lead to one node";
    throw new StatusError(status.UNAVAILABLE, `a call for ${String(callee)} has reached ${self.node}: ${advice}`);
  }
  return caller;
}

function parseHeader(header: Buffer, deserialize: (bytes: Buffer) => NodeInfo__Output): NodeInfo__Output {
  try {
    return deserialize(header);
  } catch (cause) {
    throw new MalformedMessageError("the caller's handshake is not a NodeInfo", { cause });
  }
}
