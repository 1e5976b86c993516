/** Routes the SDK's HTTPS requests through `HTTPS_PROXY`: those to the bucket, and those to STS. */
import { Agent, type AgentOptions, type RequestOptions } from "node:https";
import type { Duplex } from "node:stream";
import { formatHostPort, hostnameOf } from "../../../shared/host-port.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { chooseProxy, type Environment } from "../outbound/choose-proxy.ts";
import { isLinkLocal } from "../outbound/link-local.ts";

const CREDENTIAL_URLS = ["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_EC2_METADATA_SERVICE_ENDPOINT"];

/**
 * Like `chooseProxy`, but a plain HTTP server is assumed to be internal, and is reached directly. So are instance and
 * container credential endpoints: a proxy would see the credentials, or fetch those of its own machine.
 */
export function chooseS3Proxy(url: URL, environment: Environment): ReturnType<typeof chooseProxy> {
  if (url.protocol !== "https:" || servesCredentials(url, environment)) return undefined;
  const proxy = chooseProxy(url, environment);
  // Node's agent would silently bypass a SOCKS proxy.
  return proxy instanceof URL && proxy.protocol.startsWith("socks") ? { invalid: "HTTPS_PROXY" } : proxy;
}

function servesCredentials(url: URL, environment: Environment): boolean {
  if (CREDENTIAL_URLS.some((name) => URL.parse(environment[name] ?? "")?.origin === url.origin)) return true;
  return isLinkLocal(hostnameOf(url));
}

type TunnelDeps = { readonly environment: Environment; readonly timeoutMs: number; readonly log: Telemetry["log"] };

/** Chooses the proxy per connection, because Node.js interprets `NO_PROXY` differently from `chooseProxy`. */
export class TunnelAgent extends Agent {
  readonly #deps: TunnelDeps;
  /** Proxy agents by target host. They only open connections; this agent pools them. */
  readonly #tunnels = new Map<string, Agent>();

  constructor(options: AgentOptions, deps: TunnelDeps) {
    super(options);
    this.#deps = deps;
  }

  override createConnection(
    options: RequestOptions,
    onOpen?: (error: Error | null, socket: Duplex) => void,
  ): Duplex | null | undefined {
    const { environment, timeoutMs, log } = this.#deps;
    const url = new URL(`https://${formatHostPort({ host: options.host ?? "", port: Number(options.port) })}`);
    const proxy = chooseS3Proxy(url, environment);
    if (proxy === undefined) return super.createConnection(options, onOpen);
    if ("invalid" in proxy) {
      throw new Error(
        `${proxy.invalid} is not the address of an HTTP proxy; change it (a % in a password is written %25), or add ${url.host} to NO_PROXY`,
      );
    }
    const tunnel = this.#tunnels.getOrInsertComputed(url.host, (host) => {
      log("info", "the blob store uses HTTPS_PROXY for a host that NO_PROXY does not list", {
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
