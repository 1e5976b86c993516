/** Watches for replication rules whose pushes fail at this node now, because it reaches too few regions. */
import type { Region } from "../../../shared/cluster/identity.ts";
import type { Policy, PolicyView } from "../../../shared/policy/policy.ts";
import { type UnmetConcern, unmetConcerns } from "../../../shared/policy/unsatisfiable-rules.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Membership } from "../membership/membership.ts";
import type { Paths } from "../paths/paths.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { Progress, Workers } from "../runtime/worker.ts";
import type { PlacementMap } from "./placement-map.ts";

type UnmetConcernsDeps = {
  readonly self: { readonly region: Region };
  readonly map: Pick<PlacementMap, "ring">;
  readonly policy: Pick<PolicyView, "current" | "onChange">;
  readonly membership: Pick<Membership, "onChanged">;
  readonly paths: Pick<Paths, "reachable" | "onChanged">;
  readonly telemetry: Telemetry;
  readonly workers: Pick<Workers, "add">;
};

export class UnmetConcerns {
  readonly #deps: UnmetConcernsDeps;
  /** Cached until the policy or the regions change, because the check is quadratic in the number of rules. */
  #cached: { readonly policy: Policy; readonly key: string; readonly concerns: readonly UnmetConcern[] } | undefined;
  /** The numbers of the rules that have a series in the gauge. */
  #reported: ReadonlySet<number> = new Set();

  constructor(deps: UnmetConcernsDeps) {
    this.#deps = deps;
    const changed = new Notifier();
    deps.policy.onChange(() => changed.notify());
    deps.membership.onChanged(() => changed.notify());
    deps.paths.onChanged(() => changed.notify());
    deps.workers.add({
      name: "unmet-concerns",
      work: async () => this.#setGauge(),
      waitForWork: async (signal) => await changed.next(signal),
    });
  }

  /** As for a push, a region counts as reachable on a detour too. */
  list(policy = this.#deps.policy.current()): readonly UnmetConcern[] {
    const { self, map, paths } = this.#deps;
    const { regions } = map.ring;
    const reached = new Set([self.region, ...paths.reachable().map(({ nodeInfo }) => nodeInfo.region)]);
    const reachable = regions.filter((region) => reached.has(region));
    const key = `${reachable.join()} of ${regions.join()}`;
    if (this.#cached?.policy !== policy || this.#cached.key !== key) {
      this.#cached = { policy, key, concerns: unmetConcerns(policy, regions, reachable) };
    }
    return this.#cached.concerns;
  }

  #setGauge(): Progress {
    const failing = new Set(this.list().map(({ rule }) => rule.number));
    for (const number of this.#reported.union(failing)) {
      const value = failing.has(number) ? 1 : undefined;
      this.#deps.telemetry.set("meridian_write_concern_failing", { rule: `${number}` }, value);
    }
    this.#reported = failing;
    return "idle";
  }
}
