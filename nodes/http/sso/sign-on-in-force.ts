/**
 * Follows the settings of single sign-on. They are read for each request, so that a new section or secret needs no
 * restart. A login that is under way outlasts a change, because its client keeps the state: see `encrypted-flow.ts`.
 */

import { isDeepStrictEqual } from "node:util";
import { ssoRulesOf } from "../../../shared/auth/person-admission.ts";
import type { SsoSection } from "../../../shared/auth/sso-section.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Accounts } from "../../cluster/accounts.ts";
import type { Secrets } from "../../cluster/secrets/secrets.ts";
import type { HttpFetch } from "../../ports/http-fetch.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Authenticator } from "../auth/authenticator.ts";
import { ProviderLimiter } from "./provider-limiter.ts";
import type { SsoSettings } from "./settings.ts";
import type { SingleSignOn } from "./single-sign-on.ts";

/** What a node adds to the cluster's section. */
export type SsoOptions = {
  readonly httpFetch: HttpFetch;
  /** The default of `consoleUrls`. */
  readonly advertisedUrls: readonly string[];
  /** The node's `auth.sso`, which counts until the cluster has a section. */
  readonly superseded?: { readonly section: SsoSection; readonly clientSecret: string | undefined } | undefined;
};

type Deps = Pick<Ports, "clock" | "telemetry"> & {
  readonly node: string;
  readonly accounts: Accounts;
  readonly secrets: Pick<Secrets, "read">;
  readonly authenticator: Authenticator;
  readonly options: SsoOptions | undefined;
};

export class SignOnInForce {
  readonly #deps: Deps;
  readonly #limiter: ProviderLimiter;
  #latest: { readonly settings: SsoSettings; readonly signOn: SingleSignOn } | undefined;

  constructor(deps: Deps) {
    this.#deps = deps;
    this.#limiter = new ProviderLimiter(deps.clock);
  }

  /** Also while logins are refused for a fault of the settings, so that people see the reason. */
  get isOffered(): boolean {
    return this.#versions().length > 0;
  }

  /** @throws {RegistryError} `UNSUPPORTED` (409) while single sign-on is off, `UNAVAILABLE` if it cannot work. */
  async current(): Promise<SingleSignOn> {
    const { accounts } = this.#deps;
    if (accounts.phase === "pending" || this.isOffered) await accounts.awaitReady();
    if (!this.isOffered) throw this.#offError();
    // A node without single sign-on never loads the OpenID Connect library.
    const module = await import("./single-sign-on.ts");
    const settings = this.#settings();
    if (this.#latest === undefined || !isDeepStrictEqual(this.#latest.settings, settings)) {
      this.#latest = { settings, signOn: new module.SingleSignOn(settings, { ...this.#deps, limiter: this.#limiter }) };
    }
    return this.#latest.signOn;
  }

  #versions(): readonly SsoSection[] {
    const { sso } = this.#deps.accounts.directory.current;
    if (sso.kind === "nodes") return [this.#deps.options?.superseded?.section ?? []].flat();
    return sso.kind === "on" ? sso.versions : [];
  }

  /** Of concurrent versions, the latest sets what admits nobody: the secret, the scopes and the console's addresses. */
  #settings(): SsoSettings {
    const { accounts, options } = this.#deps;
    const versions = this.#versions();
    const [latest] = versions;
    if (latest === undefined || options === undefined) throw this.#offError();
    const rules = ssoRulesOf(versions);
    if (rules === undefined) {
      const why = "concurrent changes of the sso section differ in issuer, clientId or groupsClaim";
      throw unavailableError(why, "ask the registry's administrator to apply the access file again");
    }
    const isSuperseded = accounts.directory.current.sso.kind === "nodes";
    return {
      ...rules,
      key: isSuperseded ? "auth.sso" : "sso",
      clientSecret: isSuperseded ? options.superseded?.clientSecret : this.#clientSecret(latest),
      scopes: latest.scopes,
      consoleOrigins: (latest.consoleUrls ?? options.advertisedUrls).map((url) => new URL(url).origin),
      httpFetch: options.httpFetch,
    };
  }

  /** The error does not name the secret, because anybody can read it. The status does. */
  #clientSecret({ clientSecret: name }: SsoSection): string | undefined {
    if (name === undefined) return undefined;
    const secret = this.#deps.secrets.read(name);
    if (secret !== undefined) return secret;
    const why = `${this.#deps.node} lacks the secret that sso.clientSecret names`;
    throw unavailableError(why, "ask the registry's administrator to run meridian status, and to set the secret");
  }

  #offError(): RegistryError {
    const hint = "log in with a name and password, or ask the registry's administrator to apply an sso section";
    const message = `${this.#deps.node} offers no single sign-on`;
    return new RegistryError("UNSUPPORTED", { hint }, { status: 409, message });
  }
}

function unavailableError(why: string, hint: string): RegistryError {
  const message = `single sign-on is unavailable: ${why}`;
  return new RegistryError("UNAVAILABLE", { hint }, { message, retryAfterSeconds: 5 });
}
