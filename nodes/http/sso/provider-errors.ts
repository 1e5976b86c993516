/** Converts openid-client errors into a message for the caller and the identity provider's description for the log. */

import * as openid from "openid-client";
import { isJsonObject } from "../../../shared/encoding/json.ts";
import { messageOf, RegistryError } from "../../../shared/oci/errors.ts";
import { formEncoded } from "./client-authentication.ts";

const REASON_LENGTH_MAX = 500;

/** A 429 or 5xx response from the identity provider, with its body. */
export class ProviderFault extends Error {
  override readonly name = "ProviderFault";
  readonly body: unknown;

  constructor(cause: RegistryError, body: unknown) {
    super(cause.message, { cause });
    this.body = body;
  }
}

/** Searches the chain of causes, because openid-client wraps the errors of the HTTP client. */
export function findRegistryError(error: unknown): RegistryError | undefined {
  if (error instanceof RegistryError) return error;
  return error instanceof Error ? findRegistryError(error.cause) : undefined;
}

export function errorCodeOf(error: unknown): string | undefined {
  return oauthErrorField(error, "error");
}

/** Whether the provider, or a firewall in front of it, refused the request itself rather than the user. */
export function isFlowBlocked(error: unknown): boolean {
  const code = errorCodeOf(error);
  if (code !== undefined) return code !== "access_denied";
  return error instanceof openid.ClientError && error.cause instanceof Response;
}

/** Omits the provider's own description, which unauthenticated callers must not see. */
export function describeError(error: unknown): string {
  const registryError = findRegistryError(error);
  if (registryError !== undefined) return registryError.message;
  const code = errorCodeOf(error);
  if (code !== undefined) return `the provider answered ${/^\w{1,64}$/.test(code) ? code : "with an error"}`;
  const inner = error instanceof openid.ClientError ? error.cause : undefined;
  if (inner instanceof Response) return `${messageOf(error)} (${inner.status})`;
  return messageOf(inner instanceof Error ? inner : error);
}

/** The provider's own description, without the `secrets` of the request, which it may quote. */
export function reasonOf(error: unknown, secrets: readonly (string | null | undefined)[]): string | undefined {
  let reason = oauthErrorField(error, "error_description");
  for (const secret of secrets) {
    if (typeof secret !== "string" || secret === "") continue;
    const spellings = [secret, formEncoded(secret), encodeURIComponent(secret)];
    for (const spelling of spellings) reason = reason?.replaceAll(spelling, "…");
  }
  return reason?.slice(0, REASON_LENGTH_MAX);
}

/** Sources: RFC 6749, sections 4.1.2.1 and 5.2; RFC 6750, section 3. */
function oauthErrorField(error: unknown, name: "error" | "error_description"): string | undefined {
  if (error instanceof openid.WWWAuthenticateChallengeError) return error.cause[0]?.parameters[name];
  if (error instanceof openid.ResponseBodyError || error instanceof openid.AuthorizationResponseError) {
    return error[name];
  }
  if (!(error instanceof ProviderFault)) return error instanceof Error ? oauthErrorField(error.cause, name) : undefined;
  const value = isJsonObject(error.body) ? error.body[name] : undefined;
  return typeof value === "string" ? value : undefined;
}
