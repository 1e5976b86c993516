import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { Membership } from "../../cluster/membership/membership.ts";
import { formerMembers } from "../../cluster/membership/other-members.ts";
import type { PeerDirectory } from "../../cluster/membership/peer-directory.ts";
import type { ClusterView } from "../../cluster/status/cluster-view.ts";

export type MemberAddress = { readonly node: NodeId; readonly registry: string; readonly peer: string };

type LocateMemberDeps = {
  readonly directory: Pick<PeerDirectory, "reachable">;
  readonly clusterView: Pick<ClusterView, "members">;
  readonly membership: Pick<Membership, "members">;
};

/** Finds the members to which a management request can be forwarded. */
export class LocateMember {
  readonly #deps: LocateMemberDeps;

  constructor(deps: LocateMemberDeps) {
    this.#deps = deps;
  }

  isKnown(name: string): boolean {
    return this.#deps.membership.members().some(({ node }) => node === name);
  }

  /** Whether this node is the only known member that advertises `host` as its registry address. */
  isOwnHost(host: string): boolean {
    const isAt = (registry: string | undefined): boolean => URL.parse(registry ?? "")?.host === host;
    const advertisers = this.#deps.clusterView.members().filter(({ registry }) => isAt(registry));
    return advertisers.length > 0 && advertisers.every(({ isSelf }) => isSelf);
  }

  /** Returns the other members that this node reaches, the nearest first. */
  reachable(): readonly MemberAddress[] {
    const departed = formerMembers(this.#deps.membership);
    return this.#deps.directory
      .reachable()
      .filter(({ nodeInfo }) => !departed.has(nodeInfo.node))
      .map(({ nodeInfo: { node, advertise }, address }) => ({ node, registry: advertise.registry, peer: address }));
  }
}
