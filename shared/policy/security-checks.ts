/** What `policy plan` and `apply` say about the `security` section. */
import type { KeyObject } from "node:crypto";
import type { PolicyWarningJson } from "../api/policies.ts";
import { SEVERITIES } from "../api/scans.ts";
import type { Glob } from "../glob/glob.ts";
import type { Signers, TrustedIdentity } from "../security/signers.ts";
import { NO_REPOSITORY } from "../security/workflow-owners.ts";
import { type Analysis, LOOKUP_STEPS, TEXT_STEPS, warningsOf } from "./analysis.ts";
import { trustedRootHash } from "./fingerprint.ts";
import type { Policy } from "./policy.ts";
import { formatRule, ruleJson } from "./rule.ts";
import type { SecurityRule } from "./sections/security.ts";

const section = "security";
const KEY_COMPARISON_STEPS = 100;

export function securityWarnings({ security }: Policy): readonly PolicyWarningJson[] {
  return warningsOf(section, "identities that name no owner", function* () {
    for (const rule of security.flat()) {
      for (const { identity, repository } of rule.signers?.identities ?? []) {
        if (repository !== NO_REPOSITORY) continue;
        const message = `${section} ${formatRule(ruleJson(rule))} accepts no signature of ${identity.pattern}, because that names no owner; write the owner without *, or add repository to that entry of signedBy`;
        yield { section, message };
      }
    }
  });
}

/** Returns the protections that are lost when `next`, or no rule, applies instead of `old`. */
export function securityLosses(
  analysis: Analysis,
  old: SecurityRule,
  next?: SecurityRule,
): readonly (string | false)[] {
  if (!old.isEnforced) return [];
  if (next?.isEnforced === false) {
    return [securityLosses(analysis, old).some(Boolean) && "it only warns, so what it blocks can be pulled"];
  }
  const exceptions = old.blockSeverity === undefined ? [] : [...(next?.exceptions ?? [])];
  analysis.spend(TEXT_STEPS * exceptions.length);
  const unblocked = blockedBy(old).slice(blockedBy(next).length);
  return [
    unblocked.length > 0 && `${unblocked.join(", ")} vulnerabilities no longer block`,
    old.blocksUnscanned && next?.blocksUnscanned !== true && "unscanned images can be pulled",
    old.blocksUnsupported && next?.blocksUnsupported !== true && "images of unsupported systems can be pulled",
    old.blocksPartlyRead && next?.blocksPartlyRead !== true && "partly scanned images can be pulled",
    ...exceptions.map(
      ([id, lastDay]) =>
        lastDay > (old.exceptions.get(id) ?? 0) && `${id} is ignored${old.exceptions.has(id) ? " for longer" : ""}`,
    ),
    ...signerLosses(analysis, old.signers, next?.signers),
  ];
}

function signerLosses(analysis: Analysis, old?: Signers, next?: Signers): readonly (string | false)[] {
  if (old === undefined) return [];
  if (next === undefined) return ["unsigned images can be pulled"];
  const isSameKey = (key: KeyObject, known: KeyObject | undefined): boolean => {
    analysis.spend(KEY_COMPARISON_STEPS);
    return known?.equals(key) === true;
  };
  // An entry is first compared with the one in its place, so that an unchanged list takes linear time.
  const addsKey = next.keys.some(
    (key, at) => !isSameKey(key, old.keys[at]) && !old.keys.some((known) => isSameKey(key, known)),
  );
  const formers = next.identities.flatMap((signer, at) => {
    const isIncluded = (known: TrustedIdentity): boolean =>
      includesIdentity(analysis, known.identity, signer.identity) && known.issuer === signer.issuer;
    const hasRepository = (known: TrustedIdentity): boolean =>
      includesIdentity(analysis, known.repository, signer.repository);
    if (old.identities.slice(at, at + 1).some((known) => isIncluded(known) && hasRepository(known))) return [];
    const former = old.identities.filter(isIncluded);
    return { isNew: former.length === 0, isWidened: former.length > 0 && !former.some(hasRepository) };
  });
  const roots = [old, next].flatMap(({ trustedRoot }) =>
    trustedRoot === undefined ? [] : trustedRootHash(trustedRoot),
  );
  return [
    addsKey && "another key is trusted",
    formers.some(({ isNew }) => isNew) && "another identity is trusted",
    formers.some(({ isWidened }) => isWidened) && "signatures from another repository are trusted",
    new Set(roots).size > 1 && "another trustedRoot vouches for its identities",
  ];
}

/** `undefined` matches everything. Two different globs are not compared. */
function includesIdentity(analysis: Analysis, outer: Glob | undefined, inner: Glob | undefined): boolean {
  analysis.spend(LOOKUP_STEPS + (inner?.pattern.length ?? 0) / 4);
  if (outer === undefined || inner === undefined) return outer === undefined;
  if (outer.pattern === inner.pattern) return true;
  if (/[*{]/.test(inner.pattern)) return false;
  analysis.spendOnMatch(outer, inner.pattern);
  return outer.matches(inner.pattern);
}

function blockedBy(rule: SecurityRule | undefined): readonly string[] {
  return rule?.blockSeverity === undefined ? [] : SEVERITIES.slice(0, SEVERITIES.indexOf(rule.blockSeverity) + 1);
}
