/** Verifies OIDC tokens of CI systems. Only configured issuers are contacted, regardless of a token's `iss`. */

import {
  createLocalJWKSet,
  createRemoteJWKSet,
  customFetch,
  decodeJwt,
  errors,
  type JWTPayload,
  type JWTVerifyGetKey,
  jwtVerify,
} from "jose";
import { LRUCache } from "lru-cache";
import { Type } from "typebox";
import { Check } from "typebox/schema";
import { type OidcRule, sessionMsOf } from "../../../shared/auth/oidc-rule.ts";
import { isSecureUrl } from "../../../shared/auth/secure-url.ts";
import { messageOf, RegistryError } from "../../../shared/oci/errors.ts";
import type { Credential } from "../../cluster/accounts/account-directory.ts";
import type { HttpGet } from "../../ports/http-get.ts";
import { expiryRefusal, MALFORMED, mismatchOf, type OidcRefusal, refusalOf, unknownIssuer } from "./oidc-refusal.ts";
import type { Login } from "./principal.ts";

const FETCH_TIMEOUT_MS = 5_000;
/** How long a failed discovery is remembered, and the least time between two fetches for an unknown key. */
const COOLDOWN_MS = 5_000;
const DISCOVERY_TTL_MS = 3_600_000;
/** The tolerance applies only to the `nbf` claim: a login ends exactly at `exp`. */
const CLOCK_TOLERANCE_SECONDS = 60;
/** Expiry times are capped at the last year that RFC 3339 can represent. */
const EXPIRES_MS_MAX = Date.UTC(9999, 0);

const DISCOVERY = Type.Object({ issuer: Type.String(), jwks_uri: Type.String() });

export class OidcVerifier {
  readonly #keySets = new LRUCache<string, Promise<JWTVerifyGetKey>>({ max: 100, ttl: DISCOVERY_TTL_MS });
  readonly #httpGet: HttpGet;

  constructor(httpGet: HttpGet) {
    this.#httpGet = httpGet;
  }

  /**
   * Logs in by the first rule that matches and whose keys verify the token. Kubernetes clusters often share one issuer
   * name, and only their keys tell them apart. If a matching rule's keys are unavailable, only rules for the same
   * account are tried next: a broader rule might grant a more privileged one.
   * @throws {RegistryError} `UNAVAILABLE` when the issuer's keys cannot be fetched.
   */
  async verify(token: string, credentials: readonly Credential[], nowMs: number): Promise<Login | OidcRefusal> {
    const claims = claimsOf(token);
    if (claims === undefined) return MALFORMED;
    let closest = unknownIssuer(claims);
    let pinnedAccount: string | undefined;
    let failure: RegistryError | undefined;
    for (const { name, id, oidc } of credentials) {
      if (oidc === undefined || oidc.issuer !== claims.iss || name !== (pinnedAccount ?? name)) continue;
      const mismatch = mismatchOf(oidc, claims);
      if (mismatch === undefined && oidc.keys?.length === 0) pinnedAccount = name;
      try {
        const result = mismatch ?? (await this.#verifiedExpiryMs(token, oidc, nowMs));
        if (typeof result === "number") return { name, credentialId: id, expiresMs: result };
        if (result.distance < closest.distance) closest = { ...result, reason: `${result.reason} (rule ${name})` };
      } catch (cause) {
        if (!(cause instanceof RegistryError)) throw cause;
        pinnedAccount = name;
        failure ??= cause;
      }
    }
    if (failure !== undefined) throw failure;
    return closest;
  }

  async #verifiedExpiryMs(
    token: string,
    { issuer, audience, keys }: OidcRule,
    nowMs: number,
  ): Promise<number | OidcRefusal> {
    const keySet = keys === undefined ? this.#keyResolver(issuer) : createLocalJWKSet({ keys: [...keys] });
    const expected = { issuer, audience, currentDate: new Date(nowMs), clockTolerance: CLOCK_TOLERANCE_SECONDS };
    try {
      const { exp } = (await jwtVerify(token, keySet, expected)).payload;
      return exp === undefined || exp * 1000 <= nowMs ? expiryRefusal(exp) : Math.min(exp * 1000, EXPIRES_MS_MAX);
    } catch (cause) {
      if (cause instanceof errors.JOSEError) return refusalOf(cause, token);
      throw cause;
    }
  }

  #keyResolver(issuer: string): JWTVerifyGetKey {
    return async (header, token) => {
      try {
        return await (await this.#keySet(issuer))(header, token);
      } catch (cause) {
        const tokenErrors = [errors.JWKSNoMatchingKey, errors.JWKSMultipleMatchingKeys, errors.JOSENotSupported];
        if (tokenErrors.some((fault) => cause instanceof fault)) throw cause;
        const message = `cannot get the keys of ${issuer}: ${messageOf(cause)}`;
        throw new RegistryError("UNAVAILABLE", undefined, { message, retryAfterSeconds: COOLDOWN_MS / 1000, cause });
      }
    };
  }

  async #keySet(issuer: string): Promise<JWTVerifyGetKey> {
    let keySet = this.#keySets.get(issuer);
    if (keySet === undefined) {
      keySet = discover(this.#httpGet, issuer);
      this.#keySets.set(issuer, keySet);
      keySet.catch(() => this.#keySets.set(issuer, keySet, { ttl: COOLDOWN_MS }));
    }
    return await keySet;
  }
}

/** Returns the shortest session lifetime of the rules matching a verified token. Skips keys: they may be stale. */
export function shortestSessionMs(token: string, credentials: readonly Credential[]): number {
  const claims = decodeJwt(token);
  return Math.min(
    ...credentials.flatMap(({ oidc }) => (oidc !== undefined && matches(oidc, claims) ? sessionMsOf(oidc) : [])),
  );
}

function claimsOf(token: string): JWTPayload | undefined {
  try {
    return decodeJwt(token);
  } catch (cause) {
    if (cause instanceof errors.JOSEError) return undefined;
    throw cause;
  }
}

/** Source: OpenID Connect Discovery 1.0, section 4. */
async function discover(httpGet: HttpGet, issuer: string): Promise<JWTVerifyGetKey> {
  const url = `${issuer.replace(/\/$/, "")}/.well-known/openid-configuration`;
  const response = await httpGet(url, { redirect: "manual", signal: AbortSignal.timeout(FETCH_TIMEOUT_MS) });
  if (response.status === 401 || response.status === 403) {
    throw new Error(
      `discovery answered ${response.status}; put the keys into a file, and name it in the rule's jwksFile`,
    );
  }
  if (response.status >= 300) throw new Error(`discovery answered ${response.status}`);
  const document: unknown = JSON.parse(new TextDecoder().decode(response.body));
  if (!Check(DISCOVERY, document) || document.issuer !== issuer || !isSecureUrl(document.jwks_uri)) {
    throw new Error("its discovery document names another issuer, or no https address for its keys");
  }
  return createRemoteJWKSet(new URL(document.jwks_uri), {
    timeoutDuration: FETCH_TIMEOUT_MS,
    cooldownDuration: COOLDOWN_MS,
    [customFetch]: async (address, { headers, redirect, signal }) => {
      const { status, body } = await httpGet(address, { headers: Object.fromEntries(headers), redirect, signal });
      return new Response(body, { status });
    },
  });
}

function matches(rule: OidcRule, payload: JWTPayload): boolean {
  return payload.iss === rule.issuer && mismatchOf(rule, payload) === undefined;
}
