import { INSPECTING } from "../../../shared/auth/trust-domain.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { NodeInfo, PeerCalls, PeerService } from "../../ports/peers.ts";
import type { Admission } from "./admission.ts";
import type { JoinDomainDeps } from "./join-domain.ts";

type Deps = Pick<JoinDomainDeps, "metadata" | "enforcement" | "untrustedNodes" | "inspector"> & {
  readonly admission: Pick<Admission, "unadmitted">;
};

/** Limits untrusted nodes to the handshake and inspection, and ends streams when this node changes trust domain. */
export function guardDomain(service: PeerService, deps: Deps): PeerService {
  const { metadata, enforcement, untrustedNodes, inspector, admission } = deps;
  return (caller) => {
    const calls = service(caller);
    // A node that turns accounts on relies on this report, so it must include the pushes still being committed.
    const reportAfterWrites: PeerCalls["report"] = async (signal, detail) => {
      if (metadata.fenceReason() === undefined) await metadata.settled();
      return await calls.report(signal, detail);
    };
    if (caller.domain === INSPECTING) {
      return {
        ...handshakeOnly(calls, caller),
        pull: calls.pull,
        report: async (signal) => ({
          domainReport: await inspector.domainReport(),
          ...(await reportAfterWrites(signal)),
        }),
      };
    }
    if (!untrustedNodes.checkPeer(caller)) return handshakeOnly(calls, caller);

    const report = enforcement.phase === "pending" ? reportAfterWrites : calls.report;
    const { domainLeft } = enforcement;
    const untilDomainChange = (signal: AbortSignal): AbortSignal => AbortSignal.any([signal, domainLeft]);
    return {
      ...calls,
      report: async (signal, detail) => {
        const [own, unadmitted] = [await report(signal, detail), admission.unadmitted()];
        return unadmitted.length === 0 ? own : { ...own, unadmitted };
      },
      replicate: (acks, signal) => calls.replicate(acks, untilDomainChange(signal)),
      pull: (have, signal) => calls.pull(have, untilDomainChange(signal)),
      auditLane: (lane, known, signal) => calls.auditLane(lane, known, untilDomainChange(signal)),
    };
  };
}

function handshakeOnly(calls: PeerCalls, { node }: NodeInfo): PeerCalls {
  const refuse = (): never => {
    throw new RegistryError("UNAVAILABLE", undefined, { message: `${node} does not share this node's accounts yet` });
  };
  return {
    ...calls,
    ...Object.fromEntries(Object.keys(calls).map((name) => [name, refuse])),
    handshake: calls.handshake,
  };
}
