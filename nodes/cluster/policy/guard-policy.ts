/** Keeps nodes that are too old to enforce the current policy from receiving it, or the images that it protects. */
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { NodeInfo, PeerService } from "../../ports/peers.ts";

type Requirement = Pick<PolicyView, "protocolMin">;

/**
 * Raises the minimum protocol version in this node's handshake, which blocks calls to and from older nodes. Never above
 * this node's maximum, or a node that is itself too old could never receive a policy that it can read.
 */
export function withProtocolFloor(info: NodeInfo, policy: Requirement): NodeInfo {
  const { min, max } = info.protocol;
  return { ...info, protocol: { min: Math.max(min, Math.min(max, policy.protocolMin())), max } };
}

/** Checks each frame that can carry the policy, because a stream may have been opened before the policy arrived. */
export function guardPolicy(service: PeerService, policy: Requirement, self: NodeInfo): PeerService {
  return (caller) => {
    if (caller.protocol.max >= self.protocol.max) return service(caller);
    const assertSupportedVersion = (): void => {
      if (caller.protocol.max >= policy.protocolMin()) return;
      const message = `${caller.node} is too old to obey this cluster's policy; upgrade it`;
      throw new RegistryError("UNSUPPORTED", undefined, { message });
    };
    async function* guardFrames<Frame>(frames: AsyncIterable<Frame>): AsyncGenerator<Frame> {
      for await (const frame of frames) {
        assertSupportedVersion();
        yield frame;
      }
    }

    assertSupportedVersion();
    const calls = service(caller);
    return {
      ...calls,
      replicate: (acks, signal) => guardFrames(calls.replicate(acks, signal)),
      pull: (have, signal) => guardFrames(calls.pull(have, signal)),
      auditLane: (lane, known, signal) => guardFrames(calls.auditLane(lane, known, signal)),
    };
  };
}
