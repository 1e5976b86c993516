import type { ClusterView, ObservedMember } from "../../cluster/status/cluster-view.ts";
import type { NodeReport } from "../../ports/peers.ts";

export type MemberDescription = ObservedMember & {
  /** What the node reports about itself; `undefined` when it could not be asked. */
  readonly report: NodeReport | undefined;
};

type Deps = { readonly view: Pick<ClusterView, "members" | "reports"> };

/** Lists all nodes, this one first, each with its reachability from here and its own status report. */
export async function describeMembers({ view }: Deps, signal: AbortSignal): Promise<readonly MemberDescription[]> {
  const reports = await view.reports(signal);
  const byNode = new Map(reports.map(({ node, report }) => [node, report]));
  return view.members().map((member) => ({
    ...member,
    report: member.node === undefined ? undefined : byNode.get(member.node),
  }));
}
