/** The two ways to log in at the provider: by authorization code for the console, by the device flow for the command line. */

import { Type } from "typebox";
import { SSO_RETURN_PATH } from "../../../shared/api/endpoint.ts";
import type { BrowserFlowJson, BrowserLoginJson, DeviceFlowJson, DevicePolledJson } from "../../../shared/api/sso.ts";
import type { Vouched } from "../../../shared/auth/person.ts";
import { parseCausalToken } from "../../../shared/crdt/causal-token.ts";
import { invariant } from "../../../shared/invariant.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Accounts } from "../../cluster/accounts.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Authenticator } from "../auth/authenticator.ts";
import { signToken } from "../auth/bearer-token.ts";
import { signSession } from "../auth/session-password.ts";
import { BROWSER_FLOW, Provider } from "./provider.ts";
import { ProviderBudget } from "./provider-budget.ts";
import { refusal } from "./refusal.ts";
import { type FlowContext, openFlow, sealFlow } from "./sealed-flow.ts";
import type { SsoSettings } from "./settings.ts";

const FLOW_MS_MAX = 15 * 60_000;
/** Source: RFC 8628, section 3.2. */
const POLL_SECONDS_DEFAULT = 5;

const DEVICE_FLOW = Type.Object({ deviceCode: Type.String() });

type Deps = Pick<Ports, "clock" | "telemetry"> & { readonly accounts: Accounts; readonly authenticator: Authenticator };

export class SingleSignOn {
  readonly #settings: SsoSettings;
  readonly #deps: Deps;
  readonly #provider: Provider;
  readonly #budget: ProviderBudget;

  constructor(settings: SsoSettings, deps: Deps) {
    this.#settings = settings;
    this.#deps = deps;
    this.#provider = new Provider(settings);
    this.#budget = new ProviderBudget(deps.clock);
  }

  /** The caller only picks among the configured addresses, so no request decides where a code goes. */
  async startBrowser(origin: string): Promise<BrowserFlowJson> {
    const { consoleOrigins } = this.#settings;
    if (!consoleOrigins.includes(origin)) {
      throw refusal(`open the console at ${consoleOrigins.join(" or ")}, or add this address to auth.sso.consoleUrls`);
    }
    const { flow, url } = await this.#provider.startBrowser(origin + SSO_RETURN_PATH);
    return { flow: await this.#seal(flow, FLOW_MS_MAX), url: url.href };
  }

  async finishBrowser({ flow: sealed, url }: BrowserFlowJson, client: string): Promise<BrowserLoginJson> {
    this.#budget.spend("finishBrowser", client);
    return await this.#attempt(client, async () => {
      const { flow, begunMs } = await openFlow(sealed, BROWSER_FLOW, this.#context());
      const vouched = await this.#provider.finishBrowser(flow, url);
      const { secret, ...login } = await this.#logIn(vouched, begunMs, client, signToken);
      return { ...login, token: secret };
    });
  }

  async startDevice(client: string): Promise<DeviceFlowJson> {
    this.#budget.spend("startDevice", client);
    const started = await this.#provider.startDevice();
    const expiresInMs = Math.min(started.expires_in * 1000, FLOW_MS_MAX);
    return {
      flow: await this.#seal({ deviceCode: started.device_code }, expiresInMs),
      url: started.verification_uri_complete ?? started.verification_uri,
      userCode: started.user_code,
      intervalMs: (started.interval ?? POLL_SECONDS_DEFAULT) * 1000,
      expiresInMs,
    };
  }

  async pollDevice(sealed: string, client: string): Promise<DevicePolledJson> {
    const { flow, begunMs } = await openFlow(sealed, DEVICE_FLOW, this.#context());
    this.#budget.spend("pollDevice", client);
    return await this.#attempt(client, async () => {
      const answer = await this.#provider.pollDevice(flow.deviceCode);
      if (typeof answer === "string") return { slowDown: answer === "slow_down" };
      const { secret, ...login } = await this.#logIn(answer, begunMs, client, signSession);
      return { login: { ...login, password: secret } };
    });
  }

  /** The node that finishes the login needs the key, which may be new. */
  async #seal(flow: object, lifetimeMs: number): Promise<string> {
    const sealed = await sealFlow(flow, lifetimeMs, this.#context());
    await this.#deps.accounts.loginReplication.wait();
    return sealed;
  }

  async #attempt<Result>(client: string, attempt: () => Promise<Result>): Promise<Result> {
    try {
      return await attempt();
    } catch (cause) {
      if (cause instanceof RegistryError && cause.code === "DENIED") {
        this.#deps.telemetry.log("warn", "a login failed", { client, problem: cause.message });
        this.#deps.accounts.failedLogins.count(undefined);
      }
      throw cause;
    }
  }

  async #logIn(vouched: Vouched, begunMs: number, client: string, sign: typeof signToken) {
    const { accounts, telemetry } = this.#deps;
    const context = this.#context();
    const [key] = context.keys;
    invariant(key !== undefined, "a ready node has a signing key");
    const expiresMs = context.nowMs + this.#settings.sessionMs;
    const login = await accounts.personLogins.start(vouched, { begunMs, expiresMs, keyId: key.id });
    await accounts.loginReplication.wait(parseCausalToken(login.write.version));
    telemetry.log("info", "a person logged in", { account: login.name, client, groups: vouched.groups.length });
    return { name: login.name, expires: new Date(expiresMs).toISOString(), secret: await sign(login, context) };
  }

  #context(): FlowContext {
    const { issuer, clientId } = this.#settings;
    this.#deps.accounts.expectReady();
    return { ...this.#deps.authenticator.tokenContext(), issuer, clientId };
  }
}
