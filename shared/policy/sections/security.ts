/** The `security` section: which images may be pulled. It has no `tags`, because a pull by digest would bypass them. */
import { type Static, Type } from "typebox";
import { SEVERITIES, type Severity } from "../../api/scans.ts";
import { compileGlob, type Glob, repositoryGlobField } from "../../glob/glob.ts";
import type { RepositoryName } from "../../oci/reference.ts";
import { type ParsedSigners, parseSigners, SIGNER, type Signers } from "../../security/signers.ts";
import type { TrustedRoot } from "../../security/trusted-root.ts";
import { DAY_MS, parseDuration } from "../../units.ts";
import { checkedString, closedObject } from "../../yaml/fields.ts";
import { parseRule, type Rule } from "../rule.ts";

/** A scan result remembers for this long when a finding appeared. */
export const GRACE_MS_MAX = 90 * DAY_MS;

export const REASON = Type.Optional(Type.String({ minLength: 1, maxLength: 300, description: "Why, in a few words." }));

const EXCEPTION = closedObject({
  id: Type.String({ minLength: 1, description: "Such as CVE-2024-3094." }),
  match: Type.Optional(repositoryGlobField()),
  until: Type.Optional(
    checkedString(isDate, "a date such as 2027-06-01", { description: "Last day of the exception, in UTC." }),
  ),
  reason: REASON,
});

export const SECURITY_RULE = closedObject({
  match: repositoryGlobField(),
  blockSeverity: Type.Optional(
    Type.Enum(SEVERITIES, { description: "Refuse images with a vulnerability of this severity or worse." }),
  ),
  fixableOnly: Type.Optional(
    Type.Boolean({ default: false, description: "A vulnerability that is known to have no fix does not block." }),
  ),
  grace: Type.Optional(
    checkedString(
      (text) => (parseDuration(text) ?? Infinity) <= GRACE_MS_MAX,
      "a duration of at most 90d, such as 7d",
      {
        description: "How long an image that had passed is still served after a scan makes a finding block it.",
      },
    ),
  ),
  unscanned: Type.Optional(
    Type.Enum(["allow", "block"], {
      description:
        "For images without a scan result. By default, pulls wait for the first scan, and get 503 until it has succeeded.",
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

export type Exception = {
  /** `undefined` for all the repositories of the rule. */
  readonly match: Glob | undefined;
  /** In days since the epoch. */
  readonly lastDay: number;
  readonly reason: string | undefined;
};

export type SecurityRule = Rule & {
  readonly isEnforced: boolean;
  readonly blockSeverity: Severity | undefined;
  readonly isFixableOnly: boolean;
  /** 0 without a grace period. */
  readonly graceMs: number;
  readonly blocksUnscanned: boolean;
  /** Whether an image is held back until it has a scan result. */
  readonly awaitsFirstScan: boolean;
  readonly blocksUnsupported: boolean;
  /** A pusher can make a layer unreadable for the scanner, which must not bypass `unscanned`. */
  readonly blocksPartlyRead: boolean;
  /** By the vulnerability's ID in upper case. */
  readonly exceptions: ReadonlyMap<string, readonly Exception[]>;
  /** `undefined` if no signature is required. */
  readonly signers: Signers | undefined;
};

export function parseSecurityRule(
  rule: Static<typeof SECURITY_RULE>,
  index: number,
  trustedRoot: TrustedRoot | undefined,
  parsedSigners: ParsedSigners,
): SecurityRule {
  const isEnforced = rule.enforce !== false;
  const needsResult = rule.blockSeverity !== undefined || rule.unsupported === "block";
  return {
    ...parseRule(rule, index),
    isEnforced,
    blockSeverity: rule.blockSeverity,
    isFixableOnly: rule.fixableOnly === true,
    // A rule that only warns does so from the first day.
    graceMs: isEnforced ? (parseDuration(rule.grace ?? "") ?? 0) : 0,
    blocksUnscanned: rule.unscanned === "block",
    awaitsFirstScan: rule.unscanned === undefined && needsResult,
    blocksUnsupported: rule.unsupported === "block",
    blocksPartlyRead: (rule.unsupported ?? rule.unscanned) === "block",
    exceptions: parseExceptions(rule.ignore ?? []),
    signers: rule.signedBy && parseSigners(rule.signedBy, trustedRoot, parsedSigners),
  };
}

function parseExceptions(written: readonly Static<typeof EXCEPTION>[]): SecurityRule["exceptions"] {
  const exceptions = new Map<string, Exception[]>();
  for (const { id, match, until, reason } of written) {
    exceptions.getOrInsert(id.toUpperCase(), []).push({
      match: match === undefined ? undefined : compileGlob(match),
      lastDay: until === undefined ? Infinity : dayOf(Date.parse(until)),
      reason,
    });
  }
  return exceptions;
}

/** Returns the days since the epoch, in UTC. */
export function dayOf(wallMs: number): number {
  return Math.floor(wallMs / DAY_MS);
}

/** Returns, for example, `2027-06-01`. */
export function formatDay(day: number): string {
  return new Date(day * DAY_MS).toISOString().slice(0, 10);
}

/** Returns the rule's exceptions for the vulnerability that hold in the repository on that day. */
export function exceptionsFor(
  { exceptions }: SecurityRule,
  vulnerability: string,
  { repo, day }: { readonly repo: RepositoryName; readonly day: number },
): readonly Exception[] {
  const all = exceptions.get(vulnerability.toUpperCase()) ?? [];
  return all.filter(({ match, lastDay }) => day <= lastDay && match?.matches(repo) !== false);
}

/** An exception that was written before a ban, for every repository or for ever, must not undo it. */
export function liftsBans({ match, lastDay }: Exception): boolean {
  return match !== undefined && lastDay !== Infinity;
}

function isDate(text: string): boolean {
  const timeMs = Date.parse(text);
  return !Number.isNaN(timeMs) && new Date(timeMs).toISOString().slice(0, 10) === text;
}
