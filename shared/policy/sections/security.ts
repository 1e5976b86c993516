/** The `security` section: which images may be pulled. It has no `tags`, because a pull by digest would bypass them. */
import { type Static, Type } from "typebox";
import { SEVERITIES, type Severity } from "../../api/scans.ts";
import { repositoryGlobField } from "../../glob/glob.ts";
import { type ParsedSigners, parseSigners, SIGNER, type Signers } from "../../security/signers.ts";
import type { TrustedRoot } from "../../security/trusted-root.ts";
import { DAY_MS } from "../../units.ts";
import { checkedString, closedObject } from "../../yaml/fields.ts";
import { parseRule, type Rule } from "../rule.ts";

const EXCEPTION = closedObject({
  id: Type.String({ minLength: 1, description: "Such as CVE-2024-3094." }),
  until: Type.Optional(
    checkedString(isDate, "a date such as 2027-06-01", { description: "Last day of the exception, in UTC." }),
  ),
});

export const SECURITY_RULE = closedObject({
  match: repositoryGlobField(),
  blockSeverity: Type.Optional(
    Type.Enum(SEVERITIES, { description: "Refuse images with a vulnerability of this severity or worse." }),
  ),
  unscanned: Type.Optional(
    Type.Enum(["allow", "block"], {
      description:
        "For images without a successful scan. By default, pulls wait for the first scan, and pass if it has failed.",
    }),
  ),
  unsupported: Type.Optional(
    Type.Enum(["allow", "block"], {
      description:
        "For images of an unsupported or expired system, or read only in part. By default they are allowed, but the last follow `unscanned`.",
    }),
  ),
  ignore: Type.Optional(Type.Array(EXCEPTION, { description: "Vulnerabilities that do not block." })),
  signedBy: Type.Optional(
    Type.Array(SIGNER, { minItems: 1, description: "Require a cosign signature by one of these keys or identities." }),
  ),
  enforce: Type.Optional(Type.Boolean({ default: true, description: "With false, the rule only warns." })),
});

export type SecurityRule = Rule & {
  readonly isEnforced: boolean;
  readonly blockSeverity: Severity | undefined;
  readonly blocksUnscanned: boolean;
  /** Whether an image is held back while its first scan is pending. */
  readonly awaitsFirstScan: boolean;
  readonly blocksUnsupported: boolean;
  /** A pusher can make a layer unreadable for the scanner, which must not bypass `unscanned`. */
  readonly blocksPartlyRead: boolean;
  /** The last day on which each vulnerability is ignored, by its ID in upper case. */
  readonly exceptions: ReadonlyMap<string, number>;
  /** `undefined` if no signature is required. */
  readonly signers: Signers | undefined;
};

export function parseSecurityRule(
  rule: Static<typeof SECURITY_RULE>,
  index: number,
  trustedRoot: TrustedRoot | undefined,
  parsedSigners: ParsedSigners,
): SecurityRule {
  return {
    ...parseRule(rule, index),
    isEnforced: rule.enforce !== false,
    blockSeverity: rule.blockSeverity,
    blocksUnscanned: rule.unscanned === "block",
    awaitsFirstScan: rule.unscanned === undefined && (rule.blockSeverity !== undefined || rule.unsupported === "block"),
    blocksUnsupported: rule.unsupported === "block",
    blocksPartlyRead: (rule.unsupported ?? rule.unscanned) === "block",
    exceptions: parseExceptions(rule.ignore ?? []),
    signers: rule.signedBy && parseSigners(rule.signedBy, trustedRoot, parsedSigners),
  };
}

function parseExceptions(written: readonly Static<typeof EXCEPTION>[]): ReadonlyMap<string, number> {
  const lastDays = new Map<string, number>();
  for (const { id, until } of written) {
    const lastDay = until === undefined ? Infinity : dayOf(Date.parse(until));
    lastDays.set(id.toUpperCase(), Math.max(lastDay, lastDays.get(id.toUpperCase()) ?? lastDay));
  }
  return lastDays;
}

/** Returns the days since the epoch, in UTC. */
export function dayOf(wallMs: number): number {
  return Math.floor(wallMs / DAY_MS);
}

export function isIgnored({ exceptions }: SecurityRule, vulnerability: string, day: number): boolean {
  return day <= (exceptions.get(vulnerability.toUpperCase()) ?? -Infinity);
}

/** Marks the findings for which all of a repository's rules have an exception. */
export function markIgnored<Found extends { readonly id: string }>(
  findings: readonly Found[],
  rules: readonly SecurityRule[],
  day: number,
): Found[] {
  const isExcepted = ({ id }: Found): boolean => rules.length > 0 && rules.every((rule) => isIgnored(rule, id, day));
  return findings.map((finding) => (isExcepted(finding) ? { ...finding, ignored: true } : finding));
}

function isDate(text: string): boolean {
  const timeMs = Date.parse(text);
  return !Number.isNaN(timeMs) && new Date(timeMs).toISOString().slice(0, 10) === text;
}
