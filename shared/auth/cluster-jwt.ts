/**
 * JWTs signed with the cluster's key: HS256, RFC 7519.
 *
 * They are computed here, and not by jose, because WebCrypto runs on libuv's thread pool. A disk that hangs takes all
 * threads of that pool, and nobody could then log in to ask the node what is wrong.
 */

import { createHmac, timingSafeEqual } from "node:crypto";
import { Type } from "typebox";
import { Check } from "typebox/schema";
import { isFutureDated } from "../future-dated.ts";
import { invariant } from "../invariant.ts";
import type { SigningKey } from "./account.ts";

const ALGORITHM = "HS256";
const ISSUER = "meridian";

/** docker and skopeo reuse a token for this long, even if it expires sooner. */
export const TOKEN_LIFETIME_MS_MIN = 60_000;

/** `crit` lists extensions that a verifier must understand, and this one knows none. */
const HEADER = Type.Object({ alg: Type.Literal(ALGORITHM), kid: Type.String(), crit: Type.Optional(Type.Never()) });
const CLAIMS = Type.Object({
  iss: Type.Literal(ISSUER),
  aud: Type.String(),
  exp: Type.Number(),
  iat: Type.Optional(Type.Number()),
  nbf: Type.Optional(Type.Number()),
});

/** The first key signs, and all verify. `cluster` is the audience. */
export type TokenContext = { readonly keys: readonly SigningKey[]; readonly cluster: string; readonly nowMs: number };

export type VerifiedJwt = { readonly claims: unknown; readonly keyId: string; readonly expiresMs: number };

export function signJwt(claims: object, expiresMs: number, { keys: [key], cluster, nowMs }: TokenContext): string {
  invariant(key !== undefined, "a ready node has a signing key");
  invariant(Number.isFinite(expiresMs), "a token expires");
  const registered = { iss: ISSUER, aud: cluster, iat: Math.floor(nowMs / 1000), exp: Math.floor(expiresMs / 1000) };
  const signed = `${encode({ alg: ALGORITHM, typ: "JWT", kid: key.id })}.${encode({ ...claims, ...registered })}`;
  return `${signed}.${signatureOf(signed, key)}`;
}

/** Returns `undefined` for any token that is not valid. */
export function verifyJwt(token: string, context: TokenContext): VerifiedJwt | undefined {
  const { keys } = context;
  const [head = "", body = "", signature = "", ...extra] = token.split(".");
  const header = decode(head);
  const key = extra.length === 0 && Check(HEADER, header) ? keys.find(({ id }) => id === header.kid) : undefined;
  if (key === undefined) return undefined;
  // Compared as text: decoders ignore the spare bits of the last character, which would make tokens malleable.
  const [given, expected] = [Buffer.from(signature), Buffer.from(signatureOf(`${head}.${body}`, key))];
  if (given.length !== expected.length || !timingSafeEqual(given, expected)) return undefined;
  return checkClaims(body, key.id, context);
}

/** Like `verifyJwt`, for a token whose key is gone. `isGenuine` must recognize its whole text, in place of the signature. */
export async function verifyJwtBy(
  isGenuine: (keyId: string) => Promise<boolean>,
  token: string,
  context: TokenContext,
): Promise<VerifiedJwt | undefined> {
  const [head = "", body = ""] = token.split(".");
  const header = decode(head);
  return Check(HEADER, header) && (await isGenuine(header.kid)) ? checkClaims(body, header.kid, context) : undefined;
}

function checkClaims(body: string, keyId: string, { cluster, nowMs }: TokenContext): VerifiedJwt | undefined {
  const claims = decode(body);
  if (!Check(CLAIMS, claims) || claims.aud !== cluster) return undefined;
  if (claims.exp * 1000 <= nowMs || (claims.nbf ?? 0) * 1000 > nowMs) return undefined;
  // A token from a clock that was ahead would otherwise be valid for as much longer.
  if (isFutureDated((claims.iat ?? 0) * 1000, nowMs)) return undefined;
  return { claims, keyId, expiresMs: claims.exp * 1000 };
}

function signatureOf(signed: string, { secret }: SigningKey): string {
  return createHmac("sha256", Buffer.from(secret, "base64url")).update(signed).digest("base64url");
}

function encode(value: object): string {
  return Buffer.from(JSON.stringify(value)).toString("base64url");
}

function decode(part: string): unknown {
  try {
    return JSON.parse(Buffer.from(part, "base64url").toString());
  } catch {
    return undefined;
  }
}
