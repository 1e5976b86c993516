/** Predicts the pulls that `never` placement rules would refuse after a drain or policy edit. Queries no peers. */
import type { RefusedPullsJson } from "../../../shared/api/copies.ts";
import type { PolicyWarningJson } from "../../../shared/api/policies.ts";
import type { NodeId, Region } from "../../../shared/cluster/identity.ts";
import { isBelievedAlive, isInCluster } from "../../../shared/cluster/member.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { bansRegion, neverRuleFor } from "../../../shared/policy/evaluate.ts";
import type { Policy, PolicyView } from "../../../shared/policy/policy.ts";
import { describeRefusedPulls } from "../../../shared/status/refused-pulls.ts";
import type { Drain } from "../../cluster/membership/drain.ts";
import type { Membership } from "../../cluster/membership/membership.ts";
import { forEachYielding } from "../../cluster/runtime/for-each-yielding.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Lists } from "../../storage/reader/lists.ts";

const PAGE_REPOSITORIES = 500;
const LISTED_MAX = 10;

type RefusedPullsDeps = Pick<Ports, "timers"> & {
  readonly lists: Pick<Lists, "repositories">;
  readonly policy: Pick<PolicyView, "current">;
  readonly membership: Pick<Membership, "members">;
  readonly drain: Pick<Drain, "isDrained">;
};

export class RefusedPulls {
  readonly #deps: RefusedPullsDeps;

  constructor(deps: RefusedPullsDeps) {
    this.#deps = deps;
  }

  /** Returns the pulls that the remaining regions would refuse if `nodes` were drained too. */
  async ifDrained(
    nodes: readonly NodeId[],
    isVisible: (repo: RepositoryName) => boolean,
    listedMax = LISTED_MAX,
  ): Promise<RefusedPullsJson[]> {
    const { membership, drain } = this.#deps;
    const policy = this.#deps.policy.current();
    const members = membership.members().filter(({ status }) => isInCluster(status));
    const drained = members.filter(({ node }) => nodes.includes(node) || drain.isDrained(node));
    const serving = regionsOf(members.filter((one) => isBelievedAlive(one.status) && !drained.includes(one)));
    const drainedRegions = regionsOf(drained).filter((region) => !serving.includes(region));
    if (drainedRegions.length === 0) return [];
    return await this.#find(
      policy,
      (repo) => (isVisible(repo) && drainedRegions.some((region) => !bansRegion(policy, repo, region)) ? serving : []),
      listedMax,
    );
  }

  /** Warns of pulls that work under `before` and fail under `after`. Ignores security and retention rules. */
  async warningsOf(before: Policy, after: Policy): Promise<PolicyWarningJson[]> {
    if (before === after || before.isUnknown) return [];
    const regions = regionsOf(this.#deps.membership.members().filter(({ status }) => isInCluster(status)));
    const refused = await this.#find(after, (repo) => regions.filter((region) => !bansRegion(before, repo, region)));
    const removed = before.upstreams.filter((old) => !after.upstreams.some(({ prefix }) => prefix === old.prefix));
    return [
      ...refused.map((one) => ({ section: "replication", message: `with this change, ${describeRefusedPulls(one)}` })),
      ...removed.map(({ prefix }) => ({
        section: "upstreams",
        message: `with this change, pulls of ${prefix}/** get 404 unless the image is cached`,
      })),
    ];
  }

  /** Groups repositories by rule and refusing regions. `regionsFor` returns the regions to check for a repository. */
  async #find(
    policy: Policy,
    regionsFor: (repo: RepositoryName) => readonly Region[],
    listedMax = LISTED_MAX,
  ): Promise<RefusedPullsJson[]> {
    if (policy.isUnknown || policy.neverRules.length === 0) return [];
    const groups = new Map<string, RefusedPullsJson>();
    for (let after: RepositoryName | undefined; ;) {
      const page = await this.#deps.lists.repositories({ after, limit: PAGE_REPOSITORIES });
      await forEachYielding(this.#deps.timers, page, (repo) => {
        const byRule = Map.groupBy(regionsFor(repo), (region) => neverRuleFor(policy, repo, region)?.match.pattern);
        for (const [match, regions] of byRule) {
          if (match === undefined) continue;
          const group = groups.getOrInsert(`${match} ${regions.join()}`, {
            match,
            regions,
            count: 0,
            repositories: [],
          });
          group.count += 1;
          if (group.count <= listedMax) group.repositories.push(repo);
        }
      });
      if (page.length < PAGE_REPOSITORIES) return [...groups.values()];
      after = page.at(-1);
    }
  }
}

function regionsOf(members: readonly { readonly region: Region }[]): readonly Region[] {
  return [...new Set(members.map(({ region }) => region))].toSorted();
}
