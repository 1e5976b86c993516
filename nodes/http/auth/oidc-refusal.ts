/**
 * Why an OIDC token is refused. The reason is for the log only, because it names the rules. Anybody can send a token, so
 * a reason quotes at most one of its values, shortened.
 */

import { decodeProtectedHeader, errors, type JWTPayload } from "jose";
import { matchesClaim } from "../../../shared/auth/claim-pattern.ts";
import type { OidcRule } from "../../../shared/auth/oidc-rule.ts";
import { isJsonObject, type JsonObject } from "../../../shared/encoding/json.ts";
import { quoted } from "../../../shared/yaml/problem.ts";

/** `distance` measures how far the token is from matching a rule. The closest rule's refusal is the one logged. */
export type Refusal = { readonly reason: string; readonly distance: number };

/** Values of `distance`. A valid signature is closest: it identifies the intended issuer. */
const SIGNED = 0;
const WRONG_SIGNATURE = 1;
const UNKNOWN_KEY = 2;

export const MALFORMED: Refusal = { reason: "the token is malformed", distance: UNKNOWN_KEY };

export function unknownIssuer({ iss }: JWTPayload): Refusal {
  return { reason: `no rule has the issuer ${quoted(iss)}`, distance: Number.POSITIVE_INFINITY };
}

/** Returns `undefined` if the audience and the claims match. */
export function mismatchOf({ audience, claims }: OidcRule, payload: JWTPayload): Refusal | undefined {
  const audiences = [payload.aud].flat();
  const reasons = claimMismatches(claims, payload, "");
  if (!audiences.includes(audience)) reasons.unshift(`the audience is ${shown(audiences[0])}, not ${quoted(audience)}`);
  const [reason] = reasons;
  const wrongShare = reasons.length / (Object.keys(claims).length + 1);
  return reason === undefined ? undefined : { reason, distance: UNKNOWN_KEY + wrongShare };
}

function claimMismatches(patterns: JsonObject, claims: JsonObject, path: string): string[] {
  return Object.entries(patterns).flatMap(([name, pattern]) => {
    const claim = claims[name];
    if (isJsonObject(pattern) && isJsonObject(claim)) return claimMismatches(pattern, claim, `${path}${name}.`);
    return matchesClaim(pattern, claim) ? [] : `the claim ${path}${name} is ${shown(claim)}, not ${quoted(pattern)}`;
  });
}

export function expired(exp: unknown): Refusal {
  const reason = exp === undefined ? "the token has no expiry" : `the token expired at ${timeOf(exp)}`;
  return { reason, distance: SIGNED };
}

/** jose's own messages are not used, because they may quote a header at any length. */
export function refusalOf(cause: errors.JOSEError, token: string): Refusal {
  if (cause instanceof errors.JWTExpired) return expired(cause.payload.exp);
  if (cause instanceof errors.JWTClaimValidationFailed && cause.claim === "nbf") {
    return { reason: `the token is not valid before ${timeOf(cause.payload.nbf)}`, distance: SIGNED };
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

function shown(value: unknown): string {
  return value === undefined ? "missing" : quoted(value);
}

function timeOf(seconds: unknown): string {
  const time = new Date(typeof seconds === "number" ? seconds * 1000 : Number.NaN);
  return Number.isNaN(time.getTime()) ? quoted(seconds) : time.toISOString();
}
