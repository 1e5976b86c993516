/**
 * What applying an access file does about `oidc` and `sso`. The cluster has each once, and records which file applied
 * it. A file without the key leaves the section alone, unless it is that file: it then empties the section.
 */

import type { SectionsJson, SetOidcJson, SetSsoJson } from "../api/access-sections.ts";
import { credentialIdsOf, fingerprintOf, rulesByKey, rulesInForce } from "../auth/oidc-in-force.ts";
import { type OidcSectionRule, withPublicKeys } from "../auth/oidc-section.ts";
import type { SectionName } from "../auth/sections.ts";
import type { SsoSection } from "../auth/sso-section.ts";
import { droppedRules, droppedSso } from "../config/superseded/dropped.ts";
import { defined } from "../defined.ts";
import { isSameJson } from "../encoding/same-json.ts";

export type SectionChange =
  (SetOidcJson & { readonly action: "set-oidc" }) | (SetSsoJson & { readonly action: "set-sso" });

/** A key is absent if the file lacks it. `sso: {}` has no `settings`. */
export type WantedSections = {
  readonly oidc?: readonly OidcSectionRule[];
  readonly sso?: { readonly settings?: SsoSection };
};

export type SectionsInput = {
  readonly wanted: WantedSections;
  readonly current: SectionsJson;
  readonly isForced: boolean;
};

export type SectionsPlan = {
  readonly changes: readonly SectionChange[];
  /** What the changes do that needs `--force`. */
  readonly forced: readonly string[];
  /** The names of the OIDC rules whose sessions end. */
  readonly endsSessionsOf: readonly string[];
  /** The sections that are emptied because the file no longer has their key. */
  readonly takenOut: readonly SectionName[];
};

type FileNames = { readonly name: string | undefined; readonly replaces?: string | undefined };
type Decision = "keep" | "empty" | "set" | "take-over";

export function planSections(names: FileNames, { wanted, current, isForced }: SectionsInput): SectionsPlan {
  const decide = (section: SectionName, content: unknown): Decision => {
    const { file, versions } = current[section];
    const isOwn = file !== undefined && (file === names.name || file === names.replaces);
    if (content === undefined) return isOwn ? "empty" : "keep";
    const isSame = isSameJson(versions, [content]);
    // An export, applied under any name, changes nothing.
    if (file !== undefined && !isOwn) return isSame && !isForced ? "keep" : "take-over";
    return isSame && file === names.name ? "keep" : "set";
  };
  const rules = wanted.oidc && withPublicKeys(wanted.oidc);
  const decisions = { oidc: decide("oidc", rules), sso: decide("sso", wanted.sso) };
  const common = (section: SectionName) => ({
    basedOn: current[section].revision,
    ...defined({ file: decisions[section] === "empty" ? undefined : names.name }),
    ...(isForced && { force: true }),
  });

  const changes: SectionChange[] = [];
  const dropped: string[] = [];
  if (decisions.oidc !== "keep") {
    changes.push({ action: "set-oidc", ...common("oidc"), rules: rules ?? [] });
    dropped.push(...droppedRules(current.oidc, rules ?? []));
  }
  if (decisions.sso !== "keep") {
    changes.push({ action: "set-sso", ...common("sso"), ...wanted.sso });
    dropped.push(...droppedSso(current.sso, wanted.sso?.settings));
  }
  const sectionsTo = (decision: Decision) => (["oidc", "sso"] as const).filter((one) => decisions[one] === decision);
  return {
    changes,
    forced: [
      ...sectionsTo("take-over").map((one) => `takes ${one} over from the file ${JSON.stringify(current[one].file)}`),
      ...dropped.map((what) => `drops ${what}`),
    ],
    endsSessionsOf: decisions.oidc === "keep" ? [] : rulesThatLoseSessions(current, rules ?? []),
    takenOut: sectionsTo("empty"),
  };
}

function rulesThatLoseSessions(
  { oidc: { versions, ofNodes } }: SectionsJson,
  rules: readonly OidcSectionRule[],
): string[] {
  const contents = versions.length > 0 ? versions : [ofNodes.map(({ rule }) => rule)];
  const { credentials } = rulesInForce({ revision: "", versions: contents.map((content) => ({ content })) }, new Set());
  const byNode = [...new Set(ofNodes.flatMap(({ nodes }) => nodes))].map((node) =>
    ofNodes.filter(({ nodes }) => nodes.includes(node)).flatMap(({ rule }) => rulesByKey(rule)),
  );
  const ids = credentialIdsOf(rules, credentials, "planned", byNode);
  const ended = credentials.filter(({ id, oidc }) => ids[fingerprintOf(oidc)]?.includes(id) !== true);
  return [...new Set(ended.map(({ oidc }) => oidc.name))];
}

export function isSectionChange(step: { readonly action: string }): step is SectionChange {
  return step.action === "set-oidc" || step.action === "set-sso";
}

/** Returns the rules that may be in force: of every version of the section, or of the nodes. */
export function currentRules({ oidc }: SectionsJson): readonly OidcSectionRule[] {
  return [...oidc.versions.flat(), ...oidc.ofNodes.map(({ rule }) => rule)];
}

/**
 * Whether the change must precede all others, because it adds an account that they may name. Otherwise it follows them,
 * because it may end the login of whoever applies the file.
 */
export function comesFirst(change: SectionChange, current: SectionsJson): boolean {
  const known = new Set(currentRules(current).map(({ name }) => name));
  return change.action === "set-oidc" && change.rules.some(({ name }) => !known.has(name));
}
