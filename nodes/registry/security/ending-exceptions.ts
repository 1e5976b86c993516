/** Knows the images that are served only by an `ignore` entry that ends soon, and builds the alerts on exceptions. */
import type { AlertJson } from "../../../shared/api/cluster.ts";
import { type Caller, maySeeNames } from "../../../shared/auth/caller.ts";
import { pluralize } from "../../../shared/format.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import { analyze } from "../../../shared/policy/analysis.ts";
import { securityRulesFor } from "../../../shared/policy/evaluate.ts";
import { type Fingerprint, fingerprintOf, hashOf } from "../../../shared/policy/fingerprint.ts";
import type { Policy, PolicyView } from "../../../shared/policy/policy.ts";
import { dayOf, exceptionsFor, formatDay, type SecurityRule } from "../../../shared/policy/sections/security.ts";
import { describeLiftedBan, type LiftedBan, liftedBans } from "../../../shared/policy/security-checks.ts";
import { DAY_MS } from "../../../shared/units.ts";
import type { Clock } from "../../ports/clock.ts";
import { formatManifestName } from "../../storage/images/images.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import type { Violation } from "./gate/violation.ts";

/** An exception ends soon if its last day is at most this far ahead. */
const NOTICE_DAYS = 3;
const ALERT_IMAGES_MAX = 10;

type Deps = { readonly policy: Pick<PolicyView, "current">; readonly clock: Pick<Clock, "wallMs"> };
type Dependent = {
  readonly repo: RepositoryName;
  readonly image: string;
  readonly id: string;
  readonly lastDay: number;
};
/** What follows from one policy on one day. */
type Today = {
  readonly policy: Policy;
  readonly day: number;
  readonly fingerprint: Fingerprint;
  readonly withEnding: ReadonlySet<SecurityRule>;
  readonly lifted: readonly LiftedBan[];
};

export class EndingExceptions {
  readonly #deps: Deps;
  readonly #byImage = new Map<string, readonly Dependent[]>();
  #today: Today | undefined;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Changes with the rules and bans, and for a rule's repositories when one of its exceptions nears or reaches its end. */
  fingerprint(): Fingerprint {
    return this.#now().fingerprint;
  }

  /** Returns a time at which the repository's exceptions that end soon are over; `undefined` if it has none. */
  horizonMs(repo: RepositoryName): number | undefined {
    const { policy, day, withEnding } = this.#now();
    const hasAny = withEnding.size > 0 && securityRulesFor(policy, repo).some((rule) => withEnding.has(rule));
    return hasAny ? (day + NOTICE_DAYS + 1) * DAY_MS : undefined;
  }

  /** Takes the violation that a served image has at the horizon. Returns whether an exception keeps that off today. */
  note(name: ManifestName, [tag]: readonly Tag[], later: Violation | undefined): boolean {
    const { policy, day } = this.#now();
    const { repo } = name;
    const image = tag === undefined ? formatManifestName(name) : `${repo}:${tag}`;
    const dependents = (later?.findings ?? []).flatMap((id) => {
      const lastDays = securityRulesFor(policy, repo)
        .flatMap((rule) => exceptionsFor(rule, id, { repo, day }).map(({ lastDay }) => lastDay))
        .filter((lastDay) => lastDay <= day + NOTICE_DAYS);
      return lastDays.length === 0 ? [] : { repo, image, id, lastDay: Math.max(...lastDays) };
    });
    if (dependents.length === 0) this.#byImage.delete(formatManifestName(name));
    else this.#byImage.set(formatManifestName(name), dependents);
    return dependents.length > 0;
  }

  /** A caller learns of the images that it may see. Only those who may read the policy learn of lifted bans. */
  alerts(caller: Pick<Caller, "may" | "isClusterViewer">): readonly AlertJson[] {
    const { day, lifted } = this.#now();
    const dependents = [...this.#byImage.values()]
      .flat()
      .filter(({ repo, lastDay }) => day <= lastDay && maySeeNames(caller, repo));
    const ending = Map.groupBy(
      dependents,
      ({ id, lastDay }) => `the exception for ${id} ends after ${formatDay(lastDay)}`,
    );
    return [
      ...Array.from(
        ending,
        ([subject, images]): AlertJson => ({
          severity: "warning",
          kind: "exception-ending",
          summary: `${subject}, and ${pluralize(images.length, "image")} will then be blocked`,
          advice: "replace them, or extend `until` in the policy",
          images: images.slice(0, ALERT_IMAGES_MAX).map(({ image }) => ({ image })),
          imageCount: images.length,
        }),
      ),
      ...(caller.isClusterViewer() ? lifted : []).map(
        (one): AlertJson => ({ severity: "warning", kind: "ban-lifted", summary: describeLiftedBan(one) }),
      ),
    ];
  }

  #now(): Today {
    const [policy, day] = [this.#deps.policy.current(), dayOf(this.#deps.clock.wallMs())];
    if (this.#today?.policy !== policy || this.#today.day !== day) this.#today = todayOf(policy, day);
    return this.#today;
  }
}

function todayOf(policy: Policy, day: number): Today {
  const counted = policy.security.flat().map((rule) => {
    const lastDays = [...rule.exceptions.values()].flat().map(({ lastDay }) => lastDay);
    const countUpTo = (limit: number): number => lastDays.filter((lastDay) => lastDay <= limit).length;
    return { rule, ended: countUpTo(day - 1), nearOrEnded: countUpTo(day + NOTICE_DAYS) };
  });
  // Only one run of changed entries is swept, so a rule and its dates are one entry.
  const rules = counted.map(({ rule, ...counts }) => ({
    match: rule.match.pattern,
    hash: hashOf([fingerprintOf([rule]).hash, counts]),
  }));
  const bans = fingerprintOf(...policy.bans.map(({ entries }) => entries)).rules;
  return {
    policy,
    day,
    fingerprint: { global: "", rules: [...rules, ...bans] },
    withEnding: new Set(counted.flatMap(({ rule, ended, nearOrEnded }) => (nearOrEnded > ended ? rule : []))),
    lifted: analyze((analysis) => liftedBans(analysis, policy)).found.filter(
      ({ exception }) => day <= exception.lastDay,
    ),
  };
}
