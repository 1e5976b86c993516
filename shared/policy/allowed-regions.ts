import type { Region } from "../cluster/identity.ts";
import type { Glob } from "../glob/glob.ts";
import { type Analysis, LOOKUP_STEPS } from "./analysis.ts";
import type { Policy } from "./policy.ts";
import { modeInRule } from "./sections/replication.ts";

/** Tells which regions may hold the repositories of a glob: those that no `never` rule bars for all of them. */
export class AllowedRegions {
  readonly #analysis: Analysis;
  readonly #regions: readonly Region[];
  readonly #bans: readonly { readonly match: Glob; readonly barred: readonly Region[] }[];
  readonly #barredByPattern = new Map<string, ReadonlySet<Region>>();

  constructor(analysis: Analysis, { neverRules }: Policy, regions: readonly Region[]) {
    this.#analysis = analysis;
    this.#regions = regions;
    analysis.spend(LOOKUP_STEPS * neverRules.length * regions.length);
    this.#bans = neverRules
      .map((rule) => ({ match: rule.match, barred: regions.filter((region) => modeInRule(rule, region) === "never") }))
      .filter(({ barred }) => barred.length > 0);
  }

  /** Returns the regions for the repositories that match all of `scopes`. */
  of(...scopes: readonly Glob[]): readonly Region[] {
    this.#analysis.spend(LOOKUP_STEPS * scopes.length * (1 + this.#regions.length));
    const barred = scopes.map((scope) => this.#barredFrom(scope));
    return this.#regions.filter((region) => !barred.some((regions) => regions.has(region)));
  }

  #barredFrom(scope: Glob): ReadonlySet<Region> {
    return this.#barredByPattern.getOrInsertComputed(scope.pattern, () => {
      const bans = this.#bans.filter(({ match }) => this.#analysis.covers(match, scope));
      this.#analysis.spend(LOOKUP_STEPS * bans.length * this.#regions.length);
      return new Set(bans.flatMap(({ barred }) => barred));
    });
  }
}
