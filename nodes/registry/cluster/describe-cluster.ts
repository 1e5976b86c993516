import type { ClusterView, ObservedMember } from "../../cluster/status/cluster-view.ts";
import type { NodeReport } from "../../ports/peers.ts";

export type MemberDescribed = ObservedMember & {
  /** What the node reports about itself; `undefined` when it could not be asked. */
  readonly report: NodeReport | undefined;
};

/** Lists all nodes, this one first, with how it reaches them and what they report about themselves. */
export class DescribeCluster {
  readonly #view: Pick<ClusterView, "members" | "reports">;

  constructor({ view }: { readonly view: Pick<ClusterView, "members" | "reports"> }) {
    this.#view = view;
  }

  async run(signal: AbortSignal): Promise<readonly MemberDescribed[]> {
    const reports = await this.#view.reports(signal);
    const byNode = new Map(reports.map(({ node, report }) => [node, report]));
    return this.#view.members().map((member) => ({
      ...member,
      report: member.node === undefined ? undefined : byNode.get(member.node),
    }));
  }
}
