/** Client for the OpenID Connect provider. The provider's tokens are neither stored nor returned to callers. */

import { LRUCache } from "lru-cache";
import * as openid from "openid-client";
import { type Static, Type } from "typebox";
import { FLOW_REFUSAL } from "../../../shared/api/sso.ts";
import type { LoginEvidence, VerifiedClaims } from "../../../shared/auth/person.ts";
import { unmetRequirements } from "../../../shared/auth/person-admission.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { hasAllNeededClaims, readGroups, readLabel, readRequiredClaims } from "./claims.ts";
import { ssoDeniedError } from "./denied-error.ts";
import { discover, providerUnavailableError } from "./discover.ts";
import { describeError, errorCodeOf, findRegistryError, isFlowBlocked, reasonOf } from "./provider-errors.ts";
import type { SsoSettings } from "./settings.ts";

const DISCOVERY_TTL_MS = 3_600_000;
const FAILED_DISCOVERY_TTL_MS = 5_000;
const DEVICE_GRANT = "urn:ietf:params:oauth:grant-type:device_code";

export const BROWSER_FLOW = Type.Object({
  returnUrl: Type.String(),
  expectedState: Type.String(),
  expectedNonce: Type.String(),
  pkceCodeVerifier: Type.String(),
  scopeChoice: Type.Optional(Type.Integer()),
});
type BrowserFlow = Static<typeof BROWSER_FLOW>;

type Tokens = openid.TokenEndpointResponse & openid.TokenEndpointResponseHelpers;

export type ProviderIdentity = {
  readonly person: VerifiedClaims;
  readonly evidence: LoginEvidence;
  /** The keys of `require` that the user does not meet. */
  readonly unmet: readonly string[];
  /** Why some claims could not be read. Groups from those claims are then missing. */
  readonly problem: string | undefined;
};

/** Methods throw `UNAVAILABLE` if the provider is unusable, `DENIED` for a rejected login or an invalid response. */
export class Provider {
  readonly #settings: SsoSettings;
  readonly #log: Telemetry["log"];
  readonly #discovered = new LRUCache<string, Promise<openid.Configuration>>({ max: 1, ttl: DISCOVERY_TTL_MS });

  constructor(settings: SsoSettings, log: Telemetry["log"]) {
    this.#settings = settings;
    this.#log = log;
  }

  /** Starts an authorization code flow. `scopeChoice` is an index into `#scopeChoices`. */
  async startBrowser(
    returnUrl: string,
    scopeChoice: number,
  ): Promise<{ readonly flow: BrowserFlow; readonly url: URL }> {
    return await this.#call(async (configuration) => {
      const flow = {
        returnUrl,
        expectedState: openid.randomState(),
        expectedNonce: openid.randomNonce(),
        pkceCodeVerifier: openid.randomPKCECodeVerifier(),
        scopeChoice,
      };
      const url = openid.buildAuthorizationUrl(configuration, {
        redirect_uri: returnUrl,
        scope: this.#scopeChoices(configuration)[scopeChoice] ?? "openid",
        state: flow.expectedState,
        nonce: flow.expectedNonce,
        code_challenge: await openid.calculatePKCECodeChallenge(flow.pkceCodeVerifier),
        code_challenge_method: "S256",
      });
      return { flow, url };
    });
  }

  /** Redeems the authorization code. On `invalid_scope`, the error's detail has the next `scopeChoice`, if any. */
  async finishBrowser(
    { returnUrl, scopeChoice = 0, ...checks }: BrowserFlow,
    returnedTo: string,
  ): Promise<ProviderIdentity> {
    const url = URL.parse(returnedTo);
    if (url === null || url.origin + url.pathname !== returnUrl) {
      throw ssoDeniedError("the browser returned to another address than it was sent to");
    }
    const secrets = [url.searchParams.get("code"), checks.pkceCodeVerifier];
    return await this.#call(async (configuration) => {
      const tokens = await openid.authorizationCodeGrant(configuration, url, checks).catch((cause: unknown) => {
        if (errorCodeOf(cause) !== "invalid_scope") throw cause;
        this.#logFailure(cause, secrets);
        const hasNext = scopeChoice + 1 < this.#scopeChoices(configuration).length;
        throw ssoDeniedError(
          `${describeError(cause)}; check ${this.#settings.key}.scopes`,
          hasNext ? { scopeChoice: scopeChoice + 1 } : {},
        );
      });
      return await this.#readIdentity(tokens, configuration, scopeChoice);
    }, secrets);
  }

  /**
   * The device flow is optional, because the console can confirm a CLI login. Most providers must be set up for it:
   *
   * - Auth0, Entra ID and Okta need a native client, and the first two a public one, without `clientSecret`. Entra's
   *   Conditional Access may block the flow.
   * - Authentik needs a device code flow in the brand, and Dex `/device/callback` among the redirect URIs.
   * - Google needs a client for limited input devices, which cannot serve the console.
   * - Keycloak must not require PKCE for the client, because only the console's login uses it.
   */
  async startDevice(scopeChoice = 0): Promise<openid.DeviceAuthorizationResponse & { readonly scopeChoice: number }> {
    const start = async (configuration: openid.Configuration) => {
      if (configuration.serverMetadata().device_authorization_endpoint === undefined) {
        throw ssoDeniedError("the provider does not offer the device flow", {
          hint: "use meridian login, which also logs in through the console; or get a password on the console's Access page",
        });
      }
      const [scope = "openid", next] = this.#scopeChoices(configuration).slice(scopeChoice);
      try {
        return { ...(await openid.initiateDeviceAuthorization(configuration, { scope })), scopeChoice };
      } catch (cause) {
        if (errorCodeOf(cause) !== "invalid_scope" || next === undefined) throw cause;
        this.#logFailure(cause, []);
        return await this.startDevice(scopeChoice + 1);
      }
    };
    return await this.#call(start, [], "the provider refused the optional device flow");
  }

  /** Polls once. Source: RFC 8628, section 3.5. */
  async pollDevice(
    deviceCode: string,
    scopeChoice: number,
  ): Promise<ProviderIdentity | "authorization_pending" | "slow_down"> {
    return await this.#call(
      async (configuration) => {
        try {
          const tokens = await openid.genericGrantRequest(configuration, DEVICE_GRANT, { device_code: deviceCode });
          return await this.#readIdentity(tokens, configuration, scopeChoice);
        } catch (cause) {
          const code = errorCodeOf(cause);
          if (code === "authorization_pending" || code === "slow_down") return code;
          throw cause;
        }
      },
      [deviceCode],
    );
  }

  async #readIdentity(
    tokens: Tokens,
    configuration: openid.Configuration,
    scopeChoice: number,
  ): Promise<ProviderIdentity> {
    const signed = tokens.claims();
    if (signed === undefined || signed.sub === "") throw ssoDeniedError("the provider sent no ID token with a subject");
    const { iss: issuer, sub: subject } = signed;
    const needsUserInfo =
      !hasAllNeededClaims(signed, this.#settings) && configuration.serverMetadata().userinfo_endpoint !== undefined;
    const userInfo = needsUserInfo ? await this.#userInfo(tokens, subject, configuration) : {};
    const claims = { ...userInfo.claims, ...signed };
    const { clientId, groupsClaim, requirements } = this.#settings;
    const { groups, problem = userInfo.problem } = readGroups(claims, this.#settings);
    const person = { issuer, subject, label: readLabel(claims) ?? subject, groups, groupsClaim };
    const evidence = { clientId, claims: readRequiredClaims(claims, this.#settings) };
    const unmet = unmetRequirements(requirements, evidence, groups);
    const scope = this.#scopeChoices(configuration)[scopeChoice] ?? "openid";
    const fewerScopes = `the login asked only for the scopes ${scope}; check ${this.#settings.key}.scopes`;
    return {
      person,
      evidence,
      unmet,
      problem: problem ?? (unmet.length > 0 && scopeChoice > 0 ? fewerScopes : undefined),
    };
  }

  /** Fetches additional claims. The ID token has already identified the user, so a failure does not stop the login. */
  async #userInfo(
    tokens: Tokens,
    subject: string,
    configuration: openid.Configuration,
  ): Promise<{ readonly claims?: openid.UserInfoResponse; readonly problem?: string }> {
    try {
      return { claims: await openid.fetchUserInfo(configuration, tokens.access_token, subject) };
    } catch (cause) {
      this.#logFailure(cause, [tokens.access_token]);
      return { problem: `the provider's userinfo endpoint failed: ${describeError(cause)}` };
    }
  }

  /**
   * The scopes to request, followed by the fallbacks after each `invalid_scope`: Keycloak and GitLab publish scopes
   * that they refuse to a client. The node does not remember a refusal, because any browser can claim one, and all
   * users would lose their groups.
   */
  #scopeChoices(configuration: openid.Configuration): readonly string[] {
    const { scopes } = this.#settings;
    if (scopes !== undefined) return [[...new Set(["openid", ...scopes])].join(" ")];
    const hasGroups = configuration.serverMetadata().scopes_supported?.includes("groups") === true;
    const choices = ["openid profile email groups", "openid profile email", "openid groups", "openid"];
    return choices.filter((scope) => hasGroups || !scope.endsWith("groups"));
  }

  /** A refusal is logged as `event`. `secrets` are redacted from the log, as is the client secret. */
  async #call<Result>(
    call: (configuration: openid.Configuration) => Promise<Result>,
    secrets: readonly (string | null)[] = [],
    event?: string,
  ): Promise<Result> {
    const configuration = await this.#configuration().catch((cause: unknown) => {
      throw (
        findRegistryError(cause) ??
        providerUnavailableError(this.#settings, `discovery failed: ${describeError(cause)}`)
      );
    });
    return await call(configuration).catch((cause: unknown) => {
      if (errorCodeOf(cause) !== undefined) this.#logFailure(cause, secrets, event);
      throw (
        findRegistryError(cause) ??
        ssoDeniedError(describeError(cause), isFlowBlocked(cause) ? { kind: FLOW_REFUSAL } : {})
      );
    });
  }

  #logFailure(cause: unknown, secrets: readonly (string | null)[], event = "the provider refused a request"): void {
    const reason = reasonOf(cause, [this.#settings.clientSecret, ...secrets]);
    this.#log("warn", event, { problem: describeError(cause), reason });
  }

  async #configuration(): Promise<openid.Configuration> {
    const { issuer } = this.#settings;
    let configuration = this.#discovered.get(issuer);
    if (configuration === undefined) {
      configuration = discover(this.#settings);
      this.#discovered.set(issuer, configuration);
      configuration.catch(() => this.#discovered.set(issuer, configuration, { ttl: FAILED_DISCOVERY_TTL_MS }));
    }
    return await configuration;
  }
}
