/**
 * Tells whether several rules together match all that another one does. Globs are compared by their text, one
 * alternative at a time, so an intricate case may be missed, but there are no false positives.
 */
import { compileGlob, type Glob } from "../glob/glob.ts";
import { expandBraces } from "../glob/syntax.ts";
import type { Analysis } from "./analysis.ts";
import type { Rule } from "./rule.ts";

const ALTERNATIVES_MAX = 16;
const EXPANSION_STEPS_PER_CHARACTER = 40;

type Alternative = {
  readonly glob: Glob;
  /** For a glob that begins with `!`, what it leaves out. */
  readonly excluded: readonly Alternative[] | undefined;
  /** Whether its only wildcards are stars and braces, so that nothing but a star matches a `%`. */
  readonly hasOnlyStars: boolean;
  /** The glob with a `%` for each wildcard. A star of another glob that matches the `%` matches any text there. */
  readonly sample: string | undefined;
};

type Member = {
  readonly rule: Rule;
  readonly match: readonly Alternative[];
  readonly tags: readonly Alternative[] | undefined;
};

export class RuleUnion {
  readonly #analysis: Analysis;
  readonly #members: Member[] = [];
  readonly #alternatives = new Map<string, readonly Alternative[]>();

  constructor(analysis: Analysis) {
    this.#analysis = analysis;
  }

  add(rule: Rule): void {
    this.#members.push(this.#memberOf(rule));
  }

  /**
   * Returns, in their order, the first rules that together match all that `rule` does; `undefined` if that is not
   * certain. `others` count as the first rules, for this call only.
   */
  covering(rule: Rule, others: readonly Rule[] = []): readonly Rule[] | undefined {
    this.#analysis.spend(this.#members.length);
    const members = [...others.map((other) => this.#memberOf(other)), ...this.#members];
    const { match, tags = [undefined] } = this.#memberOf(rule);
    const needed = new Set<Member>();
    for (const name of match) {
      const candidates = members.filter((member) => this.#anyCovers(member.match, name));
      for (const tag of tags) {
        const found = this.#coveringTag(candidates, tag);
        if (found === undefined) return undefined;
        for (const member of found) needed.add(member);
      }
    }
    return members.filter((member) => needed.has(member)).map((member) => member.rule);
  }

  /** Finds one rule, or else one like `!latest` with those that cover what it leaves out. */
  #coveringTag(members: readonly Member[], tag: Alternative | undefined): readonly Member[] | undefined {
    const firstFor = (inner: Alternative | undefined): Member | undefined =>
      members.find(({ tags }) => this.#coversTag(tags, inner));
    const first = firstFor(tag);
    if (first !== undefined || tag === undefined) return first && [first];
    for (const member of members) {
      const excluded = member.tags?.[0]?.excluded?.filter(({ glob }) => this.#analysis.mayOverlap(glob, tag.glob));
      const rest = excluded?.map(firstFor);
      if (rest?.every((one) => one !== undefined) === true) return [member, ...rest];
    }
    return undefined;
  }

  /** A rule without `tags` also covers untagged images, which no glob matches. */
  #coversTag(outer: Member["tags"], inner: Alternative | undefined): boolean {
    this.#analysis.spend(1);
    if (outer === undefined || inner === undefined) return outer === undefined;
    return outer[0]?.glob.pattern === "*" || this.#anyCovers(outer, inner);
  }

  #anyCovers(outers: readonly Alternative[], inner: Alternative): boolean {
    const analysis = this.#analysis;
    return outers.some(({ glob, excluded, hasOnlyStars }) => {
      if (!analysis.mayOverlap(glob, inner.glob)) return false;
      if (analysis.covers(glob, inner.glob)) return true;
      if (excluded !== undefined) return !excluded.some((one) => analysis.mayOverlap(one.glob, inner.glob));
      return hasOnlyStars && inner.sample !== undefined && analysis.matches(glob, inner.sample);
    });
  }

  #memberOf(rule: Rule): Member {
    const { match, tags } = rule;
    return { rule, match: this.#alternativesOf(match.pattern), tags: tags && this.#alternativesOf(tags.pattern) };
  }

  #alternativesOf(pattern: string): readonly Alternative[] {
    this.#analysis.spend(EXPANSION_STEPS_PER_CHARACTER);
    return this.#alternatives.getOrInsertComputed(pattern, () => {
      this.#analysis.spend(EXPANSION_STEPS_PER_CHARACTER * pattern.length);
      const expanded = pattern.startsWith("!") ? undefined : expandBraces(pattern);
      const isSplit = expanded !== undefined && expanded.length <= ALTERNATIVES_MAX && !expanded.includes("");
      return (isSplit ? expanded : [pattern]).map((one) => ({
        glob: compileGlob(one),
        excluded: /^![^!]+$/.test(one) ? this.#alternativesOf(one.slice(1)) : undefined,
        hasOnlyStars: !/[?[!]/.test(one),
        sample: /[[{!]|\*\*/.test(one) ? undefined : one.replaceAll(/[*?]/g, "%"),
      }));
    });
  }
}
