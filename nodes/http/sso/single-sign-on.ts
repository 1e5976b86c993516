/**
 * The SSO login flows. An authorization code is exchanged for a console token, a password, or the confirmation of a CLI
 * login; the device flow yields a password. Each authenticates at the provider and passes `#admit`. No login can be
 * exchanged for another, so none can be extended, and `require` applies to all.
 */

import { Type } from "typebox";
import { SSO_RETURN_PATH } from "../../../shared/api/endpoint.ts";
import type {
  BrowserFlowJson,
  BrowserLoginJson,
  CodeJson,
  ConfirmedJson,
  DeviceFlowJson,
  DevicePolledJson,
  PasswordJson,
} from "../../../shared/api/sso.ts";
import { confirmationId } from "../../../shared/auth/person.ts";
import { parseCausalToken } from "../../../shared/crdt/causal-token.ts";
import { defined } from "../../../shared/defined.ts";
import { invariant } from "../../../shared/invariant.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RecordedLogin } from "../../cluster/accounts/person-logins.ts";
import type { Accounts } from "../../cluster/accounts.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Authenticator } from "../auth/authenticator.ts";
import { signToken } from "../auth/bearer-token.ts";
import { signSession } from "../auth/session-password.ts";
import { ssoDeniedError } from "./denied-error.ts";
import { decryptFlow, encryptFlow, type FlowContext } from "./encrypted-flow.ts";
import { BROWSER_FLOW, Provider, type ProviderIdentity } from "./provider.ts";
import type { ProviderLimiter } from "./provider-limiter.ts";
import type { SsoSettings } from "./settings.ts";
import { checkCode, newRequest, REQUEST_LIFETIME_MS } from "./terminal-code.ts";

const FLOW_TTL_MS_MAX = 15 * 60_000;
/** Source: RFC 8628, section 3.2. */
const POLL_SECONDS_DEFAULT = 5;
const TERMINAL_POLL_MS = 1_000;
const LABELS = { console: "console", terminal: "meridian login" } as const;

const DEVICE_FLOW = Type.Object({ deviceCode: Type.String(), scopeChoice: Type.Optional(Type.Integer()) });
const TERMINAL_FLOW = Type.Object({ request: Type.String() });

type LoginOptions = { readonly label: string; readonly id?: string; readonly expiresMs?: number };
type AcceptedLogin = { readonly login: RecordedLogin; readonly context: FlowContext; readonly warning?: string };

type Deps = Pick<Ports, "telemetry"> & {
  readonly accounts: Accounts;
  readonly authenticator: Authenticator;
  readonly limiter: ProviderLimiter;
};

export class SingleSignOn {
  readonly #settings: SsoSettings;
  readonly #deps: Deps;
  readonly #provider: Provider;

  constructor(settings: SsoSettings, deps: Deps) {
    this.#settings = settings;
    this.#deps = deps;
    this.#provider = new Provider(settings, deps.telemetry.log);
  }

  /** `origin` must be a configured console origin, so that a request cannot redirect the authorization code. */
  async startBrowser(origin: string, scopeChoice = 0): Promise<BrowserFlowJson> {
    const { consoleOrigins } = this.#settings;
    if (!consoleOrigins.includes(origin)) {
      throw ssoDeniedError(
        `open the console at ${consoleOrigins.join(" or ")}, or add this address to ${this.#settings.key}.consoleUrls`,
      );
    }
    const { flow, url } = await this.#provider.startBrowser(origin + SSO_RETURN_PATH, scopeChoice);
    return { flow: await this.#encrypt(flow, FLOW_TTL_MS_MAX), url: url.href };
  }

  async finishBrowser(callback: BrowserFlowJson, client: string): Promise<BrowserLoginJson> {
    const admitted = await this.#finishCodeFlow(callback, client, { label: LABELS.console });
    return { ...userJson(admitted), token: await signToken(admitted.login, admitted.context) };
  }

  async newPassword(callback: BrowserFlowJson & { readonly label: string }, client: string): Promise<PasswordJson> {
    return await passwordJson(await this.#finishCodeFlow(callback, client, { label: callback.label }));
  }

  /** Starts a CLI login for confirmation in the console. `origin`, which the CLI uses, need not be the console's. */
  async startTerminal(origin: string): Promise<DeviceFlowJson> {
    const { consoleOrigins } = this.#settings;
    const { request, code } = newRequest(this.#context());
    return {
      flow: await this.#encrypt({ request }, REQUEST_LIFETIME_MS),
      url: `${consoleOrigins.includes(origin) ? origin : consoleOrigins[0]}/#/confirm?request=${request}`,
      userCode: code,
      intervalMs: TERMINAL_POLL_MS,
      expiresInMs: REQUEST_LIFETIME_MS,
    };
  }

  /** Validates the user's code, and returns its expiry time. @throws {RegistryError} `DENIED` */
  checkCode({ request, code }: CodeJson): number {
    const expiresMs = checkCode(request, code, this.#context());
    this.#deps.accounts.personLogins.expectUnconfirmed(request);
    return expiresMs;
  }

  async confirmCode(callback: BrowserFlowJson & CodeJson, client: string): Promise<ConfirmedJson> {
    const options = {
      id: confirmationId(callback.request),
      label: LABELS.terminal,
      expiresMs: this.checkCode(callback),
    };
    const { expires: _, ...person } = userJson(await this.#finishCodeFlow(callback, client, options));
    return person;
  }

  async pollTerminal(encrypted: string, client: string): Promise<DevicePolledJson> {
    const { accounts, telemetry } = this.#deps;
    const context = this.#context();
    const { flow } = await decryptFlow(encrypted, TERMINAL_FLOW, context);
    const options = { sessionMs: this.#settings.sessionMs, keyId: keyIdOf(context), label: LABELS.terminal };
    const login = await accounts.personLogins.redeem(flow.request, options);
    if (login === undefined) return {};
    await accounts.loginReplication.wait(parseCausalToken(login.write.version));
    telemetry.log("info", "a terminal collected its login", { account: login.name, client });
    return { login: await passwordJson({ login, context }) };
  }

  async startDevice(client: string): Promise<DeviceFlowJson> {
    this.#deps.limiter.spend("startDevice", client);
    const started = await this.#provider.startDevice();
    const expiresInMs = Math.min(started.expires_in * 1000, FLOW_TTL_MS_MAX);
    return {
      flow: await this.#encrypt({ deviceCode: started.device_code, scopeChoice: started.scopeChoice }, expiresInMs),
      url: started.verification_uri_complete ?? started.verification_uri,
      userCode: started.user_code,
      intervalMs: (started.interval ?? POLL_SECONDS_DEFAULT) * 1000,
      expiresInMs,
    };
  }

  async pollDevice(encrypted: string, client: string): Promise<DevicePolledJson> {
    const { flow, begunMs } = await decryptFlow(encrypted, DEVICE_FLOW, this.#context());
    this.#deps.limiter.spend("pollDevice", client);
    return await this.#withFailureLog(client, async () => {
      const identity = await this.#provider.pollDevice(flow.deviceCode, flow.scopeChoice ?? 0);
      if (typeof identity === "string") return { slowDown: identity === "slow_down" };
      return { login: await passwordJson(await this.#admit(identity, client, { begunMs, label: LABELS.terminal })) };
    });
  }

  /** Encrypts the login's state, and waits for the key to replicate, because another node may finish the login. */
  async #encrypt(flow: object, lifetimeMs: number): Promise<string> {
    const encrypted = await encryptFlow(flow, lifetimeMs, this.#context());
    await this.#deps.accounts.loginReplication.wait();
    return encrypted;
  }

  async #withFailureLog<Result>(client: string, attempt: () => Promise<Result>): Promise<Result> {
    try {
      return await attempt();
    } catch (cause) {
      if (cause instanceof RegistryError && cause.code === "DENIED" && !isScopeFallback(cause)) {
        this.#deps.telemetry.log("warn", "a login failed", { client, problem: cause.message });
        this.#deps.accounts.failedLogins.count(undefined);
      }
      throw cause;
    }
  }

  async #finishCodeFlow(
    { flow: encrypted, url }: BrowserFlowJson,
    client: string,
    options: LoginOptions,
  ): Promise<AcceptedLogin> {
    this.#deps.limiter.spend("finishBrowser", client);
    return await this.#withFailureLog(client, async () => {
      const { flow, begunMs } = await decryptFlow(encrypted, BROWSER_FLOW, this.#context());
      return await this.#admit(await this.#provider.finishBrowser(flow, url), client, { ...options, begunMs });
    });
  }

  async #admit(
    identity: ProviderIdentity,
    client: string,
    options: LoginOptions & { readonly begunMs: number },
  ): Promise<AcceptedLogin> {
    const { accounts, telemetry } = this.#deps;
    const { person, evidence, unmet, problem } = identity;
    if (unmet.length > 0) {
      // Revoke existing logins only if all claims were read: a provider failure does not prove lost access.
      if (problem === undefined) await accounts.personLogins.endAllOf(person);
      const why = `${person.label} may not use this registry: ${this.#settings.key}.require is not met for ${unmet.join(" and ")}`;
      const hint = "log in at the provider with another account, or ask the registry's administrator";
      throw ssoDeniedError(problem === undefined ? why : `${why}; ${problem}`, { hint });
    }
    const context = this.#context();
    const expiresMs = context.nowMs + this.#settings.sessionMs;
    const terms = {
      expiresMs,
      keyId: keyIdOf(context),
      evidence,
      hasMetRequire: this.#settings.requirements.length > 0,
    };
    const login = await accounts.personLogins.start(person, { ...terms, ...options });
    await accounts.loginReplication.wait(parseCausalToken(login.write.version));
    telemetry.log("info", "a person logged in", { account: login.name, client, groups: person.groups.length });
    if (problem === undefined || person.groups.length > 0) return { login, context };
    telemetry.log("warn", "a person's groups are not known", { account: login.name, problem });
    return { login, context, warning: `you are logged in without groups, because ${problem}` };
  }

  #context(): FlowContext {
    const { issuer, clientId } = this.#settings;
    this.#deps.accounts.expectReady();
    return { ...this.#deps.authenticator.tokenContext(), issuer, clientId };
  }
}

function keyIdOf({ keys: [key] }: FlowContext): string {
  invariant(key !== undefined, "a ready node has a signing key");
  return key.id;
}

function userJson({ login, warning }: AcceptedLogin): Omit<PasswordJson, "password"> {
  return { name: login.name, expires: new Date(login.expiresMs).toISOString(), ...defined({ warning }) };
}

async function passwordJson(admitted: AcceptedLogin): Promise<PasswordJson> {
  return { ...userJson(admitted), password: await signSession(admitted.login, admitted.context) };
}

/** The console answers this refusal by asking for fewer scopes, so the login has not failed. */
function isScopeFallback({ detail }: RegistryError): boolean {
  return typeof detail === "object" && detail !== null && "scopeChoice" in detail;
}
