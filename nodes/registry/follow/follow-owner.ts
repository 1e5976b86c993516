/**
 * Elects the node that runs the follow rules: the first live member by name that can store blobs. A repository that is
 * barred from its region goes to the next member. While membership views differ, two nodes may both follow, and write
 * the same data.
 */
import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { ClusterMember } from "../../../shared/cluster/member.ts";
import { GlobComparer } from "../../../shared/glob/compare.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { bansRegion } from "../../../shared/policy/evaluate.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { UpstreamRule } from "../../../shared/policy/sections/upstreams.ts";
import type { WatchDisk } from "../../cluster/health/watch-disk.ts";
import { askReport } from "../../cluster/membership/ask-report.ts";
import type { Membership } from "../../cluster/membership/membership.ts";
import type { PeerDirectory } from "../../cluster/membership/peer-directory.ts";
import type { Timers } from "../../ports/timers.ts";
import { ownersOf } from "../../protocol/placement.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

const REPORT_TIMEOUT_MS = 2_000;

export type FollowOwnerDeps = {
  readonly metadata: Pick<Metadata, "self" | "fenceReason">;
  readonly membership: Pick<Membership, "members">;
  readonly directory: Pick<PeerDirectory, "reachable">;
  readonly policy: Pick<PolicyView, "current">;
  readonly watchDisk: Pick<WatchDisk, "shortage">;
  readonly timers: Timers;
};

export class FollowOwner {
  readonly #deps: FollowOwnerDeps;
  #skipped: readonly NodeId[] = [];

  constructor(deps: FollowOwnerDeps) {
    this.#deps = deps;
  }

  /** Skips candidates with a full or failed disk, which gossip does not report, unless that would skip them all. */
  async checkDisks(signal: AbortSignal): Promise<void> {
    const nodes = this.#candidates(() => true);
    for (const [at, node] of nodes.entries()) {
      if (await this.#refusesBlobs(node, signal)) continue;
      this.#skipped = nodes.slice(0, at);
      return;
    }
    this.#skipped = [];
  }

  owns(repo: RepositoryName): boolean {
    return this.#isElected(({ region }) => !bansRegion(this.#deps.policy.current(), repo, region));
  }

  /** Returns the upstreams of whose repositories this node may own any. */
  partlyOwned(upstreams: readonly UpstreamRule[]): readonly UpstreamRule[] {
    const { policy, metadata } = this.#deps;
    const globs = new GlobComparer();
    return upstreams.filter(({ match }) => {
      const isSplit = policy.current().neverRules.some((rule) => globs.mayOverlap(rule.match, match));
      return this.#isElected(({ region }) => !isSplit || region === metadata.self.region);
    });
  }

  #isElected(isEligible: (member: ClusterMember) => boolean): boolean {
    const nodes = this.#candidates(isEligible);
    return (nodes.find((node) => !this.#skipped.includes(node)) ?? nodes[0]) === this.#deps.metadata.self.node;
  }

  #candidates(isEligible: (member: ClusterMember) => boolean): readonly NodeId[] {
    const capable = this.#deps.membership
      .members()
      .filter((one) => one.status === "alive" && one.labels.role !== "witness");
    return ownersOf({ kind: "singleton" }, capable.filter(isEligible));
  }

  async #refusesBlobs(node: NodeId, signal: AbortSignal): Promise<boolean> {
    const { metadata, watchDisk, directory } = this.#deps;
    if (node === metadata.self.node) return metadata.fenceReason() !== undefined || watchDisk.shortage !== undefined;
    const peer = directory.reachable().find(({ nodeInfo }) => nodeInfo.node === node);
    const report = peer && (await askReport(this.#deps, peer, { timeoutMs: REPORT_TIMEOUT_MS, signal }, "brief"));
    return report?.refusesBlobs === true;
  }
}
