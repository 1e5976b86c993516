/** An agent for Node's own HTTPS client that connects through `HTTPS_PROXY`, by CONNECT. */
import { Agent, type AgentOptions, type RequestOptions } from "node:https";
import type { Duplex } from "node:stream";
import { formatHostPort } from "../../../shared/host-port.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { chooseProxy, type Environment } from "./choose-proxy.ts";

/** Like `chooseProxy`, but a SOCKS proxy is invalid: Node's agent would silently bypass it. */
export function chooseConnectProxy(url: URL, environment: Environment): ReturnType<typeof chooseProxy> {
  const proxy = chooseProxy(url, environment);
  return proxy instanceof URL && proxy.protocol.startsWith("socks") ? { invalid: "HTTPS_PROXY" } : proxy;
}

type ProxyAgentDeps = {
  readonly choose: (url: URL) => ReturnType<typeof chooseProxy>;
  /** What uses the agent, for the log. */
  readonly user: string;
  readonly timeoutMs: number;
  readonly log: Telemetry["log"];
};

/** Chooses the proxy per connection, because Node.js interprets `NO_PROXY` differently from `chooseProxy`. */
export class ProxyAgent extends Agent {
  readonly #deps: ProxyAgentDeps;
  /** Proxy agents by target host. They only open connections; this agent pools them. */
  readonly #tunnels = new Map<string, Agent>();

  constructor(options: AgentOptions, deps: ProxyAgentDeps) {
    super(options);
    this.#deps = deps;
  }

  override createConnection(
    options: RequestOptions,
    onOpen?: (error: Error | null, socket: Duplex) => void,
  ): Duplex | null | undefined {
    const { choose, user, timeoutMs, log } = this.#deps;
    const url = new URL(`https://${formatHostPort({ host: options.host ?? "", port: Number(options.port) })}`);
    const proxy = choose(url);
    if (proxy === undefined) return super.createConnection(options, onOpen);
    if ("invalid" in proxy) {
      throw new Error(
        `${proxy.invalid} is not the address of an HTTP proxy; change it (a % in a password is written %25), or add ${url.host} to NO_PROXY`,
      );
    }
    const tunnel = this.#tunnels.getOrInsertComputed(url.host, (host) => {
      log("info", `${user} uses HTTPS_PROXY for a host that NO_PROXY does not list`, {
        host,
        proxy: proxy.host,
      });
      return new Agent({ proxyEnv: { HTTPS_PROXY: proxy.href } });
    });
    const toProxy = tunnel.createConnection({ ...options, timeout: timeoutMs }, (error, socket) => {
      clearTimeout(deadline);
      // Node leaves the socket open when the proxy refuses.
      if (error !== null) socket.destroy();
      onOpen?.(error, socket);
    });
    // Node's timeout covers only the CONNECT, and an aborted request cannot close a socket that it never got.
    const deadline = setTimeout(() => {
      const error = new Error(`the TLS handshake with ${url.host} through the proxy ${proxy.host} timed out`);
      toProxy?.destroy(Object.assign(error, { code: "ETIMEDOUT" }));
    }, 2 * timeoutMs).unref();
    return toProxy;
  }
}
