/**
 * Reasons for rejecting an OIDC token. They are logged but never returned, because they reveal the configured rules.
 * Tokens are untrusted input, so a reason quotes at most one value, truncated.
 */

import { decodeProtectedHeader, errors, type JWTPayload } from "jose";
import { matchesClaim } from "../../../shared/auth/claim-pattern.ts";
import type { UnusableRule } from "../../../shared/auth/oidc-in-force.ts";
import type { OidcRule } from "../../../shared/auth/oidc-rule.ts";
import { isJsonObject, type JsonObject } from "../../../shared/encoding/json.ts";
import { quoted } from "../../../shared/yaml/problem.ts";

/** `distance` measures how far the token is from matching a rule. The closest rule's refusal is the one logged. */
export type OidcRefusal = { readonly reason: string; readonly distance: number };

/** Values of `distance`. A valid signature is closest: it identifies the intended issuer. */
const VALID_SIGNATURE = 0;
const WRONG_SIGNATURE = 1;
const UNKNOWN_KEY = 2;

const SUBJECT_IDS_HINT = "; this subject has IDs, so match repository_owner_id and repository in place of sub";

export const MALFORMED: OidcRefusal = { reason: "the token is malformed", distance: UNKNOWN_KEY };

export function unknownIssuer({ iss }: JWTPayload): OidcRefusal {
  return { reason: `no rule has the issuer ${quoted(iss)}`, distance: Number.POSITIVE_INFINITY };
}

/** Returns `undefined` unless the token matches one of these rules, as far as they can be read. */
export function deniedByUnusable(rules: readonly UnusableRule[], payload: JWTPayload): OidcRefusal | undefined {
  const rule = rules.find(
    ({ issuer = payload.iss, audience, claims = {} }) =>
      issuer === payload.iss &&
      (audience === undefined || [payload.aud].flat().includes(audience)) &&
      matchesClaim(claims, payload),
  );
  return rule && { reason: `it matches the rule ${quoted(rule.name)}, which is ignored`, distance: VALID_SIGNATURE };
}

export function deniedByConcurrent({ name }: OidcRule): OidcRefusal {
  return { reason: `a concurrent version of the rules does not admit it as ${name}`, distance: VALID_SIGNATURE };
}

/** Returns `undefined` if the audience and the claims match. */
export function mismatchOf({ audience, claims }: OidcRule, payload: JWTPayload): OidcRefusal | undefined {
  const audiences = [payload.aud].flat();
  const reasons = claimMismatches(claims, payload, "");
  if (!audiences.includes(audience)) {
    reasons.unshift(`the audience is ${formatClaim(audiences[0])}, not ${quoted(audience)}`);
  }
  const [reason] = reasons;
  const mismatchRatio = reasons.length / (Object.keys(claims).length + 1);
  return reason === undefined ? undefined : { reason, distance: UNKNOWN_KEY + mismatchRatio };
}

function claimMismatches(patterns: JsonObject, claims: JsonObject, path: string): string[] {
  return Object.entries(patterns).flatMap(([name, pattern]) => {
    const claim = claims[name];
    if (isJsonObject(pattern) && isJsonObject(claim)) return claimMismatches(pattern, claim, `${path}${name}.`);
    if (matchesClaim(pattern, claim)) return [];
    const hint = name === "sub" && matchesWithoutIds(pattern, claim) ? SUBJECT_IDS_HINT : "";
    return `the claim ${path}${name} is ${formatClaim(claim)}, not ${quoted(pattern)}${hint}`;
  });
}

/** GitHub's subject is `repo:OWNER@ID/NAME@ID:…` for a repository that was created or renamed since 15 July 2026. */
function matchesWithoutIds(pattern: unknown, sub: unknown): boolean {
  return typeof sub === "string" && matchesClaim(pattern, sub.replace(/^(repo:[^@/]+)@\d+(\/[^@:]+)@\d+/, "$1$2"));
}

export function expiryRefusal(exp: unknown): OidcRefusal {
  const reason = exp === undefined ? "the token has no expiry" : `the token expired at ${formatTime(exp)}`;
  return { reason, distance: VALID_SIGNATURE };
}

/** jose's own messages are not used, because they may quote a header at any length. */
export function refusalOf(cause: errors.JOSEError, token: string): OidcRefusal {
  if (cause instanceof errors.JWTExpired) return expiryRefusal(cause.payload.exp);
  if (cause instanceof errors.JWTClaimValidationFailed && cause.claim === "nbf") {
    return { reason: `the token is not valid before ${formatTime(cause.payload.nbf)}`, distance: VALID_SIGNATURE };
  }
  if (cause instanceof errors.JWSSignatureVerificationFailed) {
    return { reason: "the signature is wrong", distance: WRONG_SIGNATURE };
  }
  if (cause instanceof errors.JWKSNoMatchingKey) {
    const { kid } = decodeProtectedHeader(token);
    return { reason: `the issuer has no key ${kid === undefined ? "for it" : quoted(kid)}`, distance: UNKNOWN_KEY };
  }
  return { ...MALFORMED, reason: `${MALFORMED.reason}: ${cause.code}` };
}

function formatClaim(value: unknown): string {
  return value === undefined ? "missing" : quoted(value);
}

function formatTime(seconds: unknown): string {
  const time = new Date(typeof seconds === "number" ? seconds * 1000 : Number.NaN);
  return Number.isNaN(time.getTime()) ? quoted(seconds) : time.toISOString();
}
