/** The `security` section: which images may be pulled. It has no `tags`, because a pull by digest would avoid them. */
import { createPublicKey, type KeyObject } from "node:crypto";
import { type Static, Type } from "typebox";
import { SEVERITIES, type Severity } from "../../api/scans.ts";
import { repositoryGlobField } from "../../glob/glob.ts";
import { unlessInvalid } from "../../unless.ts";
import { checkedString, closedObject, validated } from "../../yaml/fields.ts";
import { parseRule, type Rule } from "../rule.ts";

const DAY_MS = 24 * 60 * 60 * 1000;
// `createPublicKey` also takes private keys, which must never be stored in the policy.
const PUBLIC_KEY_PEM = /^\s*-----BEGIN PUBLIC KEY-----([A-Za-z0-9+/=\s]+)-----END PUBLIC KEY-----\s*$/;

const EXCEPTION = closedObject({
  id: Type.String({ minLength: 1, description: "Such as CVE-2024-3094." }),
  until: Type.Optional(
    checkedString(isDate, "a date such as 2027-06-01", { description: "Last day of the exception, in UTC." }),
  ),
});

const PUBLIC_KEY = Type.Refine(
  Type.String(),
  (pem) => parsePublicKey(pem) !== undefined,
  () => "must be one ECDSA, RSA or Ed25519 public key in PEM, such as the content of cosign.pub",
);

export const SECURITY_RULE = closedObject({
  match: repositoryGlobField(),
  blockSeverity: Type.Optional(
    Type.Enum(SEVERITIES, { description: "Refuse images with a vulnerability of this severity or worse." }),
  ),
  unscanned: Type.Optional(
    Type.Enum(["allow", "block"], { default: "allow", description: "For images without a successful scan." }),
  ),
  unsupported: Type.Optional(
    Type.Enum(["allow", "block"], {
      description:
        "For images of an unsupported or expired system, or read only in part. By default they are allowed, but the last follow `unscanned`.",
    }),
  ),
  ignore: Type.Optional(Type.Array(EXCEPTION, { description: "Vulnerabilities that do not block." })),
  signedBy: Type.Optional(
    Type.Array(PUBLIC_KEY, { minItems: 1, description: "Require a cosign signature by one of these keys." }),
  ),
  enforce: Type.Optional(Type.Boolean({ default: true, description: "With false, the rule only warns." })),
});

export type SecurityRule = Rule & {
  readonly isEnforced: boolean;
  readonly blockSeverity: Severity | undefined;
  readonly blocksUnscanned: boolean;
  readonly blocksUnsupported: boolean;
  /** A pusher can make a layer unreadable for the scanner, which must be no way around `unscanned`. */
  readonly blocksPartlyRead: boolean;
  readonly exceptions: readonly { readonly id: string; readonly lastDay: number }[];
  readonly keys: readonly KeyObject[];
};

export function parseSecurityRule(rule: Static<typeof SECURITY_RULE>, index: number): SecurityRule {
  return {
    ...parseRule(rule, index),
    isEnforced: rule.enforce !== false,
    blockSeverity: rule.blockSeverity,
    blocksUnscanned: rule.unscanned === "block",
    blocksUnsupported: rule.unsupported === "block",
    blocksPartlyRead: (rule.unsupported ?? rule.unscanned) === "block",
    exceptions: (rule.ignore ?? []).map(({ id, until }) => ({
      id: id.toUpperCase(),
      lastDay: until === undefined ? Number.POSITIVE_INFINITY : dayOf(Date.parse(until)),
    })),
    keys: (rule.signedBy ?? []).map((pem) => validated(parsePublicKey(pem))),
  };
}

/** Returns the days since the epoch, in UTC. */
export function dayOf(wallMs: number): number {
  return Math.floor(wallMs / DAY_MS);
}

export function isIgnored({ exceptions }: SecurityRule, vulnerability: string, day: number): boolean {
  return exceptions.some(({ id, lastDay }) => id === vulnerability.toUpperCase() && day <= lastDay);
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

function parsePublicKey(pem: string): KeyObject | undefined {
  const der = Buffer.from(PUBLIC_KEY_PEM.exec(pem)?.[1] ?? "", "base64");
  const key = unlessInvalid(() => createPublicKey({ key: der, format: "der", type: "spki" }));
  return ["ec", "rsa", "ed25519"].includes(key?.asymmetricKeyType ?? "") ? key : undefined;
}
