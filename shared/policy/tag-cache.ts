/**
 * Retention decides about all tags of a repository without yielding to the event loop, and looks each up several times.
 * One lookup takes milliseconds if a policy has hundreds of long globs on tags. So a scan uses a copy of the policy that
 * remembers its lookups, and makes them while it reads the tags.
 */
import type { Glob } from "../glob/glob.ts";
import type { RepositoryName, Tag } from "../oci/reference.ts";
import type { Policy } from "./policy.ts";
import { firstMatch, type Rule } from "./rule.ts";
import { followRuleOf, upstreamOf } from "./sections/upstreams.ts";

/** Up to this total length, matching a list of globs again is cheaper than remembering the result for each tag. */
const CHEAP_LENGTH_MAX = 256;

/** Returns a policy with the same first matches and `keepTags` in `repo`. Its rules are copies. Use it for nothing else. */
export function withTagCache(policy: Policy, repo: RepositoryName): Policy {
  const from = upstreamOf(policy.upstreams, repo);
  return {
    ...policy,
    immutable: cachedRules(policy.immutable, repo),
    unexpirable: cachedRules(policy.unexpirable, repo),
    retention: cachedRules(policy.retention, repo).map((rule) => ({
      ...rule,
      keep: rule.keep && { ...rule.keep, tags: cachedUnion(rule.keep.tags) },
    })),
    upstreams: from === undefined ? [] : [{ ...from.rule, follow: cachedRules(from.rule.follow, from.remote) }],
  };
}

/** Makes every lookup of the tag that retention makes later. */
export function cacheTag(policy: Policy, repo: RepositoryName, tag: Tag): void {
  firstMatch(policy.immutable, repo, tag);
  firstMatch(policy.unexpirable, repo, tag);
  firstMatch(policy.retention, repo, tag)?.keep?.tags.some((glob) => glob.matches(tag));
  followRuleOf(upstreamOf(policy.upstreams, repo), tag);
}

function cachedRules<Kind extends Rule>(all: readonly Kind[], repo: RepositoryName): readonly Kind[] {
  const rules = all.filter(({ match }) => match.matches(repo));
  if (isCheap(rules.flatMap(({ tags }) => tags ?? []))) return rules;
  const firstFor = memoized((tag) => rules.find(({ tags }) => tags?.matches(tag) ?? true));
  return rules.map((rule) => ({
    ...rule,
    tags: rule.tags && { pattern: rule.tags.pattern, matches: (tag: string) => firstFor(tag) === rule },
  }));
}

function cachedUnion(globs: readonly Glob[]): readonly Glob[] {
  if (isCheap(globs)) return globs;
  return [{ pattern: "", matches: memoized((tag) => globs.some((glob) => glob.matches(tag))) }];
}

function isCheap(globs: readonly Glob[]): boolean {
  return globs.reduce((length, { pattern }) => length + pattern.length, 0) <= CHEAP_LENGTH_MAX;
}

function memoized<Result>(compute: (tag: string) => Result): (tag: string) => Result {
  const results = new Map<string, Result>();
  return (tag) => results.getOrInsertComputed(tag, compute);
}
