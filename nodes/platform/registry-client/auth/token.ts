/** Gets a Bearer token. Source: distribution, "Token Authentication Specification" and "OAuth2 Token Authentication". */
import { isJsonObject } from "../../../../shared/encoding/json.ts";
import { tryParseJson } from "../../../../shared/encoding/try-parse-json.ts";
import {
  basicAuthorization,
  displayUrl,
  type HttpRequest,
  protocolFailure,
  resolveLink,
  type Send,
} from "../http/message.ts";
import { failureOf, loginHint } from "../http/response-failure.ts";
import { RemoteError } from "../remote-error.ts";
import type { BearerChallenge } from "./challenge.ts";
import { type Credentials, IDENTITY_TOKEN_USER } from "./credentials.ts";

const RESPONSE_BYTES_MAX = 1024 * 1024;
const RESPONSE_VALUES_MAX = 10_000;
const LIFETIME_SECONDS_DEFAULT = 60;
/** Fraction of its lifetime after which a token is renewed, so that no upload starts with an expired one. */
const RENEWAL_FRACTION = 0.8;

export type Token = { readonly authorization: string; readonly renewAtMs: number };
export type TokenRequest = {
  readonly registry: URL;
  readonly challenge: BearerChallenge;
  /** `undefined` asks for an anonymous token. */
  readonly credentials: Credentials | undefined;
};

/** The token service rejected the requested scope. Quay accepts only `pull`, `push` and `*` on a repository. */
export class ScopeError extends RemoteError {}

/** @throws {RemoteError} */
export async function fetchToken(send: Send, tokenRequest: TokenRequest, signal: AbortSignal): Promise<Token> {
  const request = requestFor(tokenRequest);
  const response = await send({ ...request, isRepeatable: true }, signal);
  if (response.status === 401 || response.status === 403) {
    response.discard();
    const { registry, credentials } = tokenRequest;
    const problem =
      credentials === undefined ? "requires credentials" : `refused the credentials of ${credentials.username}`;
    throw new RemoteError({
      kind: "denied",
      what: `${registry.host} ${problem}`,
      where: displayUrl(request.url),
      hint: loginHint(registry, credentials?.username),
      status: response.status,
    });
  }
  if (response.status === 400) {
    const { kind, message, where, hint } = await failureOf(request, response);
    throw new ScopeError({ kind, what: message, where, hint, status: response.status });
  }
  if (response.status !== 200) throw await failureOf(request, response);

  const document = tryParseJson(await response.bytes(RESPONSE_BYTES_MAX), RESPONSE_VALUES_MAX);
  const fields = isJsonObject(document) ? document : {};
  const token = [fields["token"], fields["access_token"]].find((value) => typeof value === "string" && value !== "");
  if (typeof token !== "string") throw protocolFailure(request.url, "the token service sent no token");
  const seconds = typeof fields["expires_in"] === "number" ? fields["expires_in"] : LIFETIME_SECONDS_DEFAULT;
  return { authorization: `Bearer ${token}`, renewAtMs: performance.now() + seconds * 1000 * RENEWAL_FRACTION };
}

function requestFor({ registry, challenge: { realm, service, scopes }, credentials }: TokenRequest): HttpRequest {
  const url = resolveLink({ url: registry }, realm);
  // Docker Hub and GitLab have their token services on other hosts. Without TLS a man in the middle could name one.
  if (credentials !== undefined && registry.protocol === "http:" && url.hostname !== registry.hostname) {
    throw new RemoteError({
      kind: "denied",
      what: `${registry.host} asks, without TLS, for your credentials to be sent to ${url.host}`,
      where: displayUrl(registry),
      hint: `reach the registry by HTTPS, or by the name ${url.hostname} if that is the same machine`,
    });
  }
  if (credentials?.username === IDENTITY_TOKEN_USER) {
    const form = new URLSearchParams({
      grant_type: "refresh_token",
      refresh_token: credentials.secret,
      client_id: "meridian",
      service: service ?? "",
      scope: scopes.join(" "),
    });
    const headers = { "content-type": "application/x-www-form-urlencoded" };
    return {
      method: "POST",
      url,
      headers,
      body: { kind: "bytes", bytes: Buffer.from(form.toString()) },
      hasSecretBody: true,
    };
  }
  if (service !== undefined) url.searchParams.set("service", service);
  for (const scope of scopes) url.searchParams.append("scope", scope);
  if (credentials === undefined) return { method: "GET", url };
  return {
    method: "GET",
    url,
    headers: { authorization: basicAuthorization(credentials.username, credentials.secret) },
  };
}
