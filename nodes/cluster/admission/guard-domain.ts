import { INSPECTING } from "../../../shared/auth/trust-domain.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { NodeInfo, PeerCalls, PeerService } from "../../ports/peers.ts";
import type { Admission } from "./admission.ts";
import type { JoinDomainDeps } from "./join-domain.ts";

type Deps = Pick<JoinDomainDeps, "metadata" | "enforcement" | "strangers" | "inspector"> & {
  readonly admission: Pick<Admission, "unadmitted">;
};

/** Limits untrusted nodes to the handshake and inspection, and ends streams when this node changes trust domain. */
export function guardDomain(service: PeerService, deps: Deps): PeerService {
  const { metadata, enforcement, strangers, inspector, admission } = deps;
  return (caller) => {
    const calls = service(caller);
    // A node that turns accounts on relies on this report, so it must include the pushes still being committed.
    const settledReport: PeerCalls["report"] = async (signal, detail) => {
      if (metadata.fenceReason() === undefined) await metadata.settled();
      return await calls.report(signal, detail);
    };
    if (caller.domain === INSPECTING) {
      return {
        ...greetingOnly(calls, caller),
        pull: calls.pull,
        report: async (signal) => ({ domainReport: await inspector.domainReport(), ...(await settledReport(signal)) }),
      };
    }
    if (!strangers.meet(caller)) return greetingOnly(calls, caller);

    const report = enforcement.phase === "pending" ? settledReport : calls.report;
    const { domainLeft } = enforcement;
    const whileInside = (signal: AbortSignal): AbortSignal => AbortSignal.any([signal, domainLeft]);
    return {
      ...calls,
      report: async (signal, detail) => {
        const [own, unadmitted] = [await report(signal, detail), admission.unadmitted()];
        return unadmitted.length === 0 ? own : { ...own, unadmitted };
      },
      replicate: (acks, signal) => calls.replicate(acks, whileInside(signal)),
      pull: (have, signal) => calls.pull(have, whileInside(signal)),
      auditLane: (lane, known, signal) => calls.auditLane(lane, known, whileInside(signal)),
    };
  };
}

function greetingOnly(calls: PeerCalls, { node }: NodeInfo): PeerCalls {
  const refuse = (): never => {
    throw new RegistryError("UNAVAILABLE", undefined, { message: `${node} does not share this node's accounts yet` });
  };
  return { ...calls, ...Object.fromEntries(Object.keys(calls).map((name) => [name, refuse])), greet: calls.greet };
}
