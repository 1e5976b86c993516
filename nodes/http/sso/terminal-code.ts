/**
 * For a login through the web console, the CLI prints a link with a request ID, and a code for the user to type there.
 * The code is a MAC of the request, so any node can check it and none stores anything for an anonymous client. It is
 * not in the link, and no route reveals it, so a phishing link alone cannot confirm a login.
 */

import { createHmac, randomBytes, timingSafeEqual } from "node:crypto";
import { invariant } from "../../../shared/invariant.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { TokenContext } from "../auth/bearer-token.ts";

export const REQUEST_LIFETIME_MS = 10 * 60_000;
/** Source: RFC 8628, section 6.1. */
const ALPHABET = "BCDFGHJKLMNPQRSTVWXZ";
const CODE_LENGTH = 8;

export function newRequest({ keys: [key], nowMs }: TokenContext): { readonly request: string; readonly code: string } {
  invariant(key !== undefined, "a ready node has a signing key");
  const request = `${Math.floor(nowMs + REQUEST_LIFETIME_MS).toString(36)}-${randomBytes(10).toString("hex")}`;
  const code = codeOf(request, key.secret);
  return { request, code: `${code.slice(0, CODE_LENGTH / 2)}-${code.slice(CODE_LENGTH / 2)}` };
}

/** Validates the typed code, and returns the request's expiry time. @throws {RegistryError} `DENIED` */
export function checkCode(request: string, userCode: string, { keys, nowMs }: TokenContext): number {
  const code = Buffer.from(userCode.toUpperCase().replaceAll(/[\s-]/g, ""));
  const isCorrect =
    code.length === CODE_LENGTH &&
    keys.some(({ secret }) => timingSafeEqual(code, Buffer.from(codeOf(request, secret))));
  if (!isCorrect) throw invalidCodeError("this is not the code that the terminal shows with this link");
  const expiresMs = Number.parseInt(request, 36);
  if (nowMs < expiresMs) return expiresMs;
  throw invalidCodeError("this code has expired; run the command again");
}

function invalidCodeError(message: string): RegistryError {
  return new RegistryError("DENIED", undefined, { message });
}

function codeOf(request: string, secret: string): string {
  const mac = createHmac("sha256", secret).update(`meridian sso code ${request}`).digest();
  return Array.from(
    { length: CODE_LENGTH },
    (_, index) => ALPHABET[mac.readUInt32BE(index * 4) % ALPHABET.length],
  ).join("");
}
