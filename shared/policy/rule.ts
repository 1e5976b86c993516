/** The base type and matching of policy rules that select images by glob. */
import type { RuleJson } from "../api/policies.ts";
import type { Glob } from "../glob/glob.ts";
import { compileGlob } from "../glob/glob.ts";
import type { RepositoryName, Tag } from "../oci/reference.ts";

export const IMAGE_SECTIONS = ["replication", "immutable", "retention", "quotas", "security"] as const;

export type Rule = {
  /** Position in its section, from 1. */
  readonly number: number;
  readonly match: Glob;
  readonly tags: Glob | undefined;
};

export function parseRule({ match, tags }: { readonly match: string; readonly tags?: string }, index: number): Rule {
  return { number: index + 1, match: compileGlob(match), tags: tags === undefined ? undefined : compileGlob(tags) };
}

/** A rule with `tags` matches no untagged image. */
export function firstMatch<Kind extends Rule>(
  rules: readonly Kind[],
  repo: RepositoryName,
  tag?: Tag,
): Kind | undefined {
  return rules.find(
    ({ match, tags }) => match.matches(repo) && (tags === undefined || (tag !== undefined && tags.matches(tag))),
  );
}

export function ruleJson({ number, match, tags }: Rule): RuleJson {
  return { number, match: match.pattern, ...(tags === undefined ? {} : { tags: tags.pattern }) };
}

/** Returns, for example, `rule 2 (prod/**:v*)`. */
export function formatRule({ number, match, tags }: RuleJson): string {
  return `rule ${number} (${match}${tags === undefined ? "" : `:${tags}`})`;
}
