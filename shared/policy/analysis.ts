/**
 * The budget of everything that compares the rules of a policy with each other. Such an analysis is quadratic or cubic in
 * the number of rules, and so can be its result. It runs on the event loop, also for a draft that a viewer sends.
 *
 * An analysis is a generator. When its budget is spent, it is ended by an exception, and not told a guess. So what it has
 * found is as true as without a budget, and its caller must say that there may be more. The budget counts work and not
 * time, so all nodes get the same result. Nothing that enforces a policy has a budget.
 */
import type { PolicyWarningJson } from "../api/policies.ts";
import { GlobComparer } from "../glob/compare.ts";
import type { Rule } from "./rule.ts";

/** About 0.2 s. It suffices for 500 rules in each section, unless hundreds of them have long globs or overlap. */
const STEPS_MAX = 20_000_000;
export const FINDINGS_MAX = 2_000;
/** The cost of a lookup in a map or set, and of building a short text. */
export const LOOKUP_STEPS = 3;
export const TEXT_STEPS = 20;

/** If the analysis has not come to its end, `found` is the beginning of its result. */
export type Findings<Finding> = { readonly found: readonly Finding[]; readonly isComplete: boolean };

export const NO_FINDINGS: Findings<never> = { found: [], isComplete: true };

class BudgetSpent extends Error {}

/** Compares the repositories and tags to which rules apply. Any other work in a nested loop calls `spend`. */
export class Analysis extends GlobComparer {
  includes(outer: Rule, inner: Rule): boolean {
    return this.includesTags(outer.tags, inner.tags) && this.covers(outer.match, inner.match);
  }

  includesTags(outer: Rule["tags"], inner: Rule["tags"]): boolean {
    this.spend(1);
    return outer === undefined || (inner !== undefined && this.covers(outer, inner));
  }

  overlaps(left: Rule, right: Rule): boolean {
    const sharesTags = left.tags === undefined || right.tags === undefined || this.mayOverlap(left.tags, right.tags);
    return sharesTags && this.mayOverlap(left.match, right.match);
  }
}

export function analyze<Finding>(find: (analysis: Analysis) => Iterable<Finding>): Findings<Finding> {
  let stepsLeft = STEPS_MAX;
  const analysis = new Analysis((steps) => {
    stepsLeft -= steps;
    if (stepsLeft < 0) throw new BudgetSpent();
  });
  const found: Finding[] = [];
  try {
    for (const finding of find(analysis)) {
      if (found.length === FINDINGS_MAX) return { found, isComplete: false };
      found.push(finding);
    }
    return { found, isComplete: true };
  } catch (cause) {
    if (cause instanceof BudgetSpent) return { found, isComplete: false };
    throw cause;
  }
}

/** Returns what to say of an incomplete analysis. `subject` is what it has looked for. */
export function caveatsOf({ isComplete }: Findings<unknown>, section: string, subject: string): PolicyWarningJson[] {
  return isComplete ? [] : [{ section, message: `${section} is too large to check completely for ${subject}` }];
}

/** Runs an analysis that finds warnings, and adds one if there may be more. */
export function warningsOf(
  section: string,
  subject: string,
  find: (analysis: Analysis) => Iterable<PolicyWarningJson>,
): PolicyWarningJson[] {
  const warnings = analyze(find);
  return [...warnings.found, ...caveatsOf(warnings, section, subject)];
}
