/** Connects openid-client to the provider, through the node's own HTTP client. */

import * as openid from "openid-client";
import { isSecureUrl } from "../../../shared/auth/secure-url.ts";
import { isJsonObject } from "../../../shared/encoding/json.ts";
import { tryParseJson } from "../../../shared/encoding/try-parse-json.ts";
import { messageOf, RegistryError } from "../../../shared/oci/errors.ts";
import { ClientAuthentication } from "./client-authentication.ts";
import { ProviderFault } from "./provider-errors.ts";
import type { SsoSettings } from "./settings.ts";

const CALL_TIMEOUT_MS = 10_000;

export async function discover(settings: SsoSettings): Promise<openid.Configuration> {
  const issuer = new URL(settings.issuer);
  const { clientId, clientSecret } = settings;
  // With a secret, the library adds no credentials, because `ClientAuthentication` does.
  const credentials: openid.ClientAuth = clientSecret === undefined ? openid.None() : () => {};
  const configuration = await openid.discovery(issuer, clientId, {}, credentials, {
    [openid.customFetch]: fetchFor(settings),
    execute: [
      openid.enableNonRepudiationChecks,
      // oxlint-disable-next-line typescript/no-deprecated -- marked only as a warning; `fetchFor` keeps it to loopback
      ...(issuer.protocol === "http:" ? [openid.allowInsecureRequests] : []),
    ],
  });
  if (clientSecret !== undefined) {
    const supported = configuration.serverMetadata().token_endpoint_auth_methods_supported;
    configuration[openid.customFetch] = fetchFor(settings, new ClientAuthentication(clientId, clientSecret, supported));
  }
  // Require the exact issuer: the library accepts Entra ID's `common`, where any tenant could claim any group.
  const reportedIssuer = configuration.serverMetadata().issuer;
  if (URL.parse(reportedIssuer)?.href === issuer.href) return configuration;
  throw providerUnavailableError(settings, `it calls itself ${reportedIssuer}; check ${settings.key}.issuer`);
}

export function providerUnavailableError({ issuer }: SsoSettings, why: string): RegistryError {
  const hint = "try again when the provider works; existing logins and local accounts do not need it";
  const message = `cannot use the provider ${issuer}: ${why}`;
  return new RegistryError("UNAVAILABLE", { hint }, { message, retryAfterSeconds: 5 });
}

function fetchFor(settings: SsoSettings, authentication?: ClientAuthentication): openid.CustomFetch {
  return async (url, { method, headers, body, redirect }) => {
    if (!isSecureUrl(url)) throw providerUnavailableError(settings, "it names an endpoint without https");
    const send = async (form: URLSearchParams | undefined, credentials = {}) =>
      await settings
        .httpFetch(url, {
          method,
          headers: { ...headers, ...credentials },
          body: form?.toString() ?? null,
          redirect,
          signal: AbortSignal.timeout(CALL_TIMEOUT_MS),
        })
        .catch((error: unknown) => {
          throw providerUnavailableError(settings, messageOf(error instanceof Error ? (error.cause ?? error) : error));
        });
    // Only the token endpoint and the device authorization endpoint get a form, and both authenticate the client.
    const form = body instanceof URLSearchParams ? body : undefined;
    const response = await (form && authentication ? authentication.send(form, send) : send(form));
    const { status } = response;
    if (status >= 500 || status === 429) {
      throw new ProviderFault(providerUnavailableError(settings, `it answered ${status}`), tryParseJson(response.body));
    }
    const bytes = response.body.length === 0 ? null : withStandardNames(response.body);
    return new Response(bytes, { status, headers: response.headers });
  };
}

/** Google's device flow says `verification_url` where RFC 8628 has `verification_uri`. */
function withStandardNames(body: Uint8Array<ArrayBuffer>): Uint8Array<ArrayBuffer> | string {
  const json = tryParseJson(body);
  if (!isJsonObject(json) || json["verification_url"] === undefined) return body;
  return JSON.stringify({ verification_uri: json["verification_url"], ...json });
}
