/**
 * Decides which `follow` rules are run. A node keeps state for each rule and each repository that it lists, and YAML
 * aliases and combined lists in braces let a valid policy list millions. No policy that spells out its rules and names reaches
 * these limits. The images of the other rules are still fetched when they are pulled, and never pruned.
 */
import type { FollowRule } from "./sections/follow.ts";
import type { UpstreamRule } from "./sections/upstreams.ts";

const RULES_MAX = 10_000;
const NAMES_MAX = 50_000;

export const FOLLOW_EXCESS = `this and later follow rules are not run, because they exceed ${RULES_MAX} rules or ${NAMES_MAX} listed repositories`;

export type Followed = { readonly upstream: UpstreamRule; readonly rule: FollowRule };

export type FollowCapacity = {
  readonly running: readonly Followed[];
  /** The first rule that is not run. */
  readonly excess: Followed | undefined;
};

export function followCapacity(upstreams: readonly UpstreamRule[]): FollowCapacity {
  const running: Followed[] = [];
  let names = 0;
  for (const upstream of upstreams) {
    for (const rule of upstream.follow) {
      names += rule.names()?.length ?? 0;
      if (running.length === RULES_MAX || names > NAMES_MAX) return { running, excess: { upstream, rule } };
      running.push({ upstream, rule });
    }
  }
  return { running, excess: undefined };
}
