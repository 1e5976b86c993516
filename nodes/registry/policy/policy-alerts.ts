/** What `status` says about a policy that cannot be read, and about globs that would now be refused. */
import type { ClusterJson } from "../../../shared/api/cluster.ts";
import type { NodeConfig } from "../../../shared/config/config.ts";
import { globProblem } from "../../../shared/policy/glob/syntax.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { Accounts } from "../../cluster/accounts/accounts.ts";

type PolicyAlertsDeps = {
  readonly policy: Pick<PolicyView, "unreadable" | "refusedGlobs">;
  readonly accounts: Pick<Accounts, "directory">;
  readonly config: Pick<NodeConfig, "webhooks">;
};

export class PolicyAlerts {
  readonly #deps: PolicyAlertsDeps;
  /** By the list of grants, which is replaced when one changes. */
  readonly #ofGrants = new WeakMap<object, readonly string[]>();

  constructor(deps: PolicyAlertsDeps) {
    this.#deps = deps;
  }

  /** Only administrators get the details, which quote the policy and the grants. */
  run(isAdmin: boolean): Pick<ClusterJson, "policyUnreadable" | "refusedGlobs"> {
    const unreadable = this.#deps.policy.unreadable();
    const refusedGlobs = isAdmin ? this.#refusedGlobs() : [];
    return {
      ...(unreadable === undefined
        ? {}
        : { policyUnreadable: isAdmin ? unreadable : { fallback: unreadable.fallback } }),
      ...(refusedGlobs.length === 0 ? {} : { refusedGlobs }),
    };
  }

  #refusedGlobs(): string[] {
    const { policy, accounts, config } = this.#deps;
    const { grants } = accounts.directory.current.rights;
    return [
      ...new Set([
        ...policy.refusedGlobs().map((line) => `the policy's ${line}`),
        ...this.#ofGrants.getOrInsertComputed(grants, () =>
          grants.flatMap(({ who, match }) => linesFor(`the glob of a grant to ${who}`, match)),
        ),
        ...config.webhooks.flatMap(({ match = "**" }, index) => linesFor(`this node's webhooks.${index}.match`, match)),
      ]),
    ];
  }
}

function linesFor(subject: string, match: string): readonly string[] {
  const problem = globProblem(match, "repository");
  return problem === undefined ? [] : [`${subject} ${problem}`];
}
