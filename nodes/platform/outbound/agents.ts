/** Builds undici's agents for every HTTP client of the node and the command line, directly or through a proxy. */
import { createSecureContext, getCACertificates, type SecureContext } from "node:tls";
import { Agent, type buildConnector, type Dispatcher, Pool, ProxyAgent } from "undici";

type AgentOptions = {
  /** Longest time without a byte. Without it, undici's limits apply. */
  readonly idleMs?: number;
  /** Off unless asked for: layers on one HTTP/2 connection would share its window. */
  readonly allowH2?: boolean;
  /** Lists the authorities to trust in place of `defaultAuthorities`. */
  readonly authorities?: (() => string[]) | undefined;
  /** Opens the connections that use no proxy, by its own TLS settings. */
  readonly connector?: buildConnector.connector;
};

/** Node's, which include `NODE_EXTRA_CA_CERTS`, and the system's, which `SSL_CERT_FILE` and `SSL_CERT_DIR` select. */
export function defaultAuthorities(): string[] {
  return getCACertificates().concat(getCACertificates("system"));
}

export class Agents {
  readonly #options: AgentOptions;
  readonly #timeouts: Pool.Options;
  readonly #direct: Dispatcher;
  readonly #proxies = new Map<string, Dispatcher>();
  #secureContext: SecureContext | undefined;

  constructor(options: AgentOptions) {
    const { idleMs, connector } = options;
    this.#options = options;
    this.#timeouts =
      idleMs === undefined ? {} : { connectTimeout: idleMs, headersTimeout: idleMs, bodyTimeout: idleMs };
    this.#direct = new Agent({
      factory: (origin) => new Pool(origin, { ...this.#timeouts, connect: connector ?? this.#tlsFor(new URL(origin)) }),
    });
  }

  /** Ask for each request and each redirect, which may lead to a host with another route. */
  dispatcherFor(url: URL, proxy: URL | undefined): Dispatcher {
    if (proxy === undefined) return this.#direct;
    return this.#proxies.getOrInsertComputed(`${url.protocol} ${proxy.href}`, () => {
      const tls = { requestTls: this.#tlsFor(url), proxyTls: this.#tlsFor(proxy) };
      return new ProxyAgent({ ...this.#timeouts, ...tls, uri: proxy.href });
    });
  }

  async close(): Promise<void> {
    await Promise.all([this.#direct, ...this.#proxies.values()].map(async (agent) => await agent.destroy()));
  }

  #tlsFor({ protocol }: URL): { readonly allowH2: boolean; readonly secureContext?: SecureContext } {
    const { allowH2 = false, authorities = defaultAuthorities } = this.#options;
    if (protocol !== "https:") return { allowH2 };
    // One context for all connections: parsing the authorities takes far longer than a handshake.
    this.#secureContext ??= createSecureContext({ ca: authorities() });
    return { allowH2, secureContext: this.#secureContext };
  }
}
