/**
 * The node's client for webhooks, OIDC issuers and a Trivy server. It trusts Node's CAs and the
 * system's. undici is loaded at the first request, because most nodes never make one.
 */
import type { Dispatcher } from "undici";
import { USER_AGENT } from "../../../shared/version.ts";
import type { HttpFetch } from "../../ports/http-fetch.ts";
import type { WebhookAnswer } from "../../ports/webhooks.ts";
import { chooseProxy, type Environment } from "./choose-proxy.ts";
import { retryAfterMs } from "./retry-after.ts";

type Post = { readonly headers: Readonly<Record<string, string | undefined>>; readonly body: string };

export class HttpClient {
  readonly #environment: Environment;
  #dispatcher: Promise<Dispatcher> | undefined;

  constructor(environment: Environment) {
    this.#environment = environment;
  }

  readonly fetch: HttpFetch = async (url, options) => {
    const { fetch } = await import("undici");
    const headers = { ...options.headers, "user-agent": USER_AGENT };
    const response = await fetch(url, { ...options, headers, dispatcher: await this.#getDispatcher() });
    const body = new Uint8Array(await response.arrayBuffer());
    return { status: response.status, headers: Object.fromEntries(response.headers), body };
  };

  /** Follows no redirect. Avoids `fetch`, which refuses ports such as 10080. */
  async post(url: string, { headers, body }: Post, signal: AbortSignal): Promise<WebhookAnswer> {
    const { request } = await import("undici");
    const options = {
      headers: { "user-agent": USER_AGENT, ...headers },
      body,
      signal,
      dispatcher: await this.#getDispatcher(),
    };
    const response = await request(url, { ...options, method: "POST" });
    await response.body.dump();
    const header = (name: string): string | undefined => response.headers[name]?.toString();
    return { status: response.statusCode, retryAfterMs: retryAfterMs({ header }) };
  }

  async #getDispatcher(): Promise<Dispatcher> {
    this.#dispatcher ??= createDispatcher(this.#environment);
    return await this.#dispatcher;
  }
}

/** Chooses the proxy for each request, because `fetch` follows redirects by itself. */
async function createDispatcher(environment: Environment): Promise<Dispatcher> {
  const [{ Dispatcher }, { Agents }] = await Promise.all([import("undici"), import("./agents.ts")]);
  const agents = new Agents({ allowH2: true });
  return new Dispatcher().compose(() => (request, handler) => {
    const url = new URL(request.origin ?? "");
    const proxy = chooseProxy(url, environment);
    if (proxy !== undefined && "invalid" in proxy) throw new Error(`${proxy.invalid} is not the address of a proxy`);
    return agents.dispatcherFor(url, proxy).dispatch(request, handler);
  });
}
