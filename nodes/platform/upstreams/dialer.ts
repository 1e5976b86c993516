/**
 * Opens connections to upstreams, their token services and their redirects. Link-local addresses are blocked, since
 * cloud metadata services hand out credentials there. Names are checked in the socket's own lookup, to prevent DNS
 * rebinding. A proxy resolves names itself, so behind one only literal addresses can be checked.
 */
import { lookup } from "node:dns";
import type { LookupFunction } from "node:net";
import { createSecureContext } from "node:tls";
import { buildConnector, type Dispatcher } from "undici";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { hostnameOf } from "../../../shared/host-port.ts";
import { Agents } from "../outbound/agents.ts";
import { defaultCas } from "../outbound/default-cas.ts";
import { isLinkLocal } from "../outbound/link-local.ts";

/** Connect and idle timeout. */
export const IDLE_MS_MAX = 20_000;

export type Network = {
  readonly lookup: LookupFunction;
  /** Returns an undici connector that uses `resolve` for DNS lookups. */
  readonly connector: (resolve: LookupFunction) => buildConnector.connector;
};

const SYSTEM_NETWORK: Network = {
  lookup,
  connector: (resolve) => {
    const options = { allowH2: false, timeout: IDLE_MS_MAX, lookup: resolve };
    const plain = buildConnector(options);
    // Parsing the CAs takes far longer than a handshake, so it is done once, and only for TLS.
    let secure: buildConnector.connector | undefined;
    return (target, callback) => {
      if (target.protocol !== "https:") return plain(target, callback);
      secure ??= buildConnector({ ...options, secureContext: createSecureContext({ ca: defaultCas() }) });
      return secure(target, callback);
    };
  },
};

export class Dialer extends Agents {
  readonly idleMs: number;

  constructor(network = SYSTEM_NETWORK, idleMs = IDLE_MS_MAX) {
    super({ idleMs, connector: network.connector(withoutLinkLocal(network.lookup)) });
    this.idleMs = idleMs;
  }

  /** @throws {UpstreamError} */
  override dispatcherFor(url: URL, proxy: URL | undefined, connection?: number): Dispatcher {
    if (isLinkLocal(hostnameOf(url))) throw linkLocalError(url.hostname);
    return super.dispatcherFor(url, proxy, connection);
  }
}

/** Filters out link-local addresses instead of failing, because a host on the LAN may also have usable ones. */
function withoutLinkLocal(resolve: LookupFunction): LookupFunction {
  return (hostname, options, callback) =>
    resolve(hostname, { ...options, all: true }, (error, found) => {
      const allowed = Array.isArray(found) ? found.filter(({ address }) => !isLinkLocal(address)) : [];
      const [first] = allowed;
      if (first === undefined) callback(error ?? linkLocalError(hostname), []);
      else callback(null, options.all === true ? allowed : first.address, first.family);
    });
}

function linkLocalError(hostname: string): UpstreamError {
  return new UpstreamError("invalid", `${hostname} is a link-local address, which is never dialled`);
}
