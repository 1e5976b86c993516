/** Messages of the Relay service. */
import type { ForwardAnswer, ForwardAnswer__Output } from "../../proto/gen/meridian/v1/ForwardAnswer.ts";
import type { ForwardRequest, ForwardRequest__Output } from "../../proto/gen/meridian/v1/ForwardRequest.ts";
import type { ReachedPeer as ReachedMessage, ReachedPeer__Output } from "../../proto/gen/meridian/v1/ReachedPeer.ts";
import { isNodeId, type NodeId } from "../../shared/cluster/identity.ts";
import { unreachable } from "../../shared/invariant.ts";
import { MEMBERS_MAX } from "../../shared/limits.ts";
import type { ForwardedAnswer, ForwardedCall, ReachedPeer } from "../ports/peers.ts";
import {
  blobFoundFromMessage,
  blobFoundToMessage,
  haveRequestFromMessage,
  haveRequestToMessage,
  holdRequestFromMessage,
  holdRequestToMessage,
} from "./blobs.ts";
import { nodeInfoFromMessage, nodeInfoToMessage, reportFromMessage, reportToMessage } from "./control.ts";
import { MalformedMessageError, milliseconds, required } from "./fields.ts";
import {
  imageRequestFromMessage,
  imageRequestToMessage,
  imageStateFromMessage,
  imageStateToMessage,
  leaseFromMessage,
  leaseToMessage,
} from "./images.ts";
import { reservationFromMessage, reservationToMessage, reservedFromMessage, reservedToMessage } from "./region.ts";

export function nodesFromMessage({ nodes }: { readonly nodes: readonly string[] }): readonly NodeId[] {
  if (nodes.length <= MEMBERS_MAX && nodes.every(isNodeId)) return nodes;
  throw new MalformedMessageError("a request has a malformed list of nodes");
}

export function reachedToMessage({ nodeInfo, roundTripMs, timeoutMsMin, isStalled }: ReachedPeer): ReachedMessage {
  return { nodeInfo: nodeInfoToMessage(nodeInfo), roundTripMs, timeoutMsMin, isStalled };
}

export function reachedFromMessage(message: ReachedPeer__Output): ReachedPeer {
  return {
    nodeInfo: nodeInfoFromMessage(required(message.nodeInfo, "an answer names no node")),
    roundTripMs: milliseconds(message.roundTripMs),
    timeoutMsMin: milliseconds(message.timeoutMsMin),
    isStalled: message.isStalled,
  };
}

export function forwardRequestToMessage(node: NodeId, call: ForwardedCall): ForwardRequest {
  switch (call.kind) {
    case "have":
      return { node, have: haveRequestToMessage(call) };
    case "hold":
      return { node, hold: holdRequestToMessage(call.request) };
    case "reserveTags":
      return { node, reserveTags: reservationToMessage(call.reservation) };
    case "describeImage":
      return {
        node,
        describeImage: { ...imageRequestToMessage(call.repo, call.reference), ...leaseToMessage(call.lease) },
      };
    case "report":
      return { node, report: { brief: call.detail === "brief" } };
    default:
      return unreachable(call);
  }
}

export function forwardRequestFromMessage(message: ForwardRequest__Output): [NodeId, ForwardedCall] {
  const { node, have, hold, reserveTags, describeImage: image, report } = message;
  if (!isNodeId(node)) throw new MalformedMessageError("a request names no node");
  if (have) return [node, { kind: "have", ...haveRequestFromMessage(have) }];
  if (hold) return [node, { kind: "hold", request: holdRequestFromMessage(hold) }];
  if (reserveTags) return [node, { kind: "reserveTags", reservation: reservationFromMessage(reserveTags) }];
  if (image) {
    return [node, { kind: "describeImage", ...imageRequestFromMessage(image), lease: leaseFromMessage(image) }];
  }
  if (report) return [node, { kind: "report", detail: report.brief ? "brief" : undefined }];
  throw new MalformedMessageError("a request has no call to forward");
}

export function forwardAnswerToMessage({ found, isHeld, reserved, image, report }: ForwardedAnswer): ForwardAnswer {
  if (found !== undefined) return { have: { found: found.map(blobFoundToMessage) } };
  if (isHeld !== undefined) return { hold: { isHeld } };
  if (reserved !== undefined) return { reserved: reservedToMessage(reserved) };
  if (image !== undefined) return { image: imageStateToMessage(image) };
  return report === undefined ? {} : { report: reportToMessage(report) };
}

export function forwardAnswerFromMessage({
  have,
  hold,
  reserved,
  image,
  report,
}: ForwardAnswer__Output): ForwardedAnswer {
  if (have) return { found: have.found.map(blobFoundFromMessage) };
  if (hold) return { isHeld: hold.isHeld };
  if (reserved) return { reserved: reservedFromMessage(reserved) };
  if (image) return { image: imageStateFromMessage(image) };
  return report ? { report: reportFromMessage(report) } : {};
}
