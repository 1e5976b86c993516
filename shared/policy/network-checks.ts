/** Checks of the `networks` section that its schema cannot express. Its regions are checked in `region-checks.ts`. */
import type { RemovedProtectionJson } from "../api/policies.ts";
import { subnetKey } from "../cluster/subnet.ts";
import type { Problem } from "../yaml/problem.ts";
import { type Analysis, LOOKUP_STEPS } from "./analysis.ts";
import type { Policy } from "./policy.ts";
import { type Network, parseNetworks } from "./sections/networks.ts";
import { modeInRule } from "./sections/replication.ts";

const NAMED_SUBNETS_MAX = 3;
const SUBNET_STEPS = 500;

/** Subnets may overlap, because the narrower one applies. That cannot decide between equal ones. */
export function* networkProblems({ networks }: Policy): Generator<Problem> {
  const seen = new Map<string, Network>();
  for (const subnet of networks.flatMap(({ subnets }) => subnets)) {
    const { region, text } = seen.getOrInsert(subnetKey(subnet), subnet);
    if (region === subnet.region) continue;
    yield { path: ["networks", subnet.region, subnet.index], message: `is also listed for ${region}, as ${text}` };
  }
}

/** Lists the subnets with an address that a `never` rule refuses, but would not refuse under the new `networks`. */
export function networkLosses(analysis: Analysis, before: Policy, after: Policy): readonly RemovedProtectionJson[] {
  const [next = parseNetworks({})] = after.networks;
  const escapesRule = (from: string, to: string | undefined): boolean => {
    if (from === to) return false;
    analysis.spend(2 * LOOKUP_STEPS * before.neverRules.length);
    return before.neverRules.some(
      (rule) => modeInRule(rule, from) === "never" && (to === undefined || modeInRule(rule, to) !== "never"),
    );
  };
  const lost = before.networks.flatMap(({ subnets, table }) => {
    analysis.spend(SUBNET_STEPS * (subnets.length + next.subnets.length));
    const pairs = table.pairWith(next.table).filter(([old, now]) => escapesRule(old.region, now?.region));
    const changed = new Set(pairs.map(([old]) => old));
    return subnets.filter((subnet) => changed.has(subnet));
  });
  return Array.from(
    Map.groupBy(lost, ({ region }) => region),
    ([region, subnets]) => {
      const texts = [...new Set(subnets.map(({ text }) => text))];
      const more = texts.length > NAMED_SUBNETS_MAX ? ` and ${texts.length - NAMED_SUBNETS_MAX} more` : "";
      const named = texts.slice(0, NAMED_SUBNETS_MAX).join(", ") + more;
      const message = `networks of ${region}: clients in ${named} may get layers that are never in ${region}`;
      return { section: "networks", message };
    },
  );
}
