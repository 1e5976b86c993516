/**
 * The connections to upstreams, their token services and their redirects. None goes to a link-local address, where clouds
 * hand out a machine's credentials. A name is checked in the socket's own lookup: after a separate one, it could resolve
 * differently. A proxy resolves names itself, so behind one only addresses in URLs can be checked.
 */
import { lookup } from "node:dns";
import type { LookupFunction } from "node:net";
import { createSecureContext } from "node:tls";
import { buildConnector, type Dispatcher } from "undici";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { hostnameOf } from "../../../shared/host-port.ts";
import { Agents, defaultAuthorities } from "../outbound/agents.ts";
import { isLinkLocal } from "../outbound/link-local.ts";

/** Longest time without a byte. */
export const IDLE_MS_MAX = 20_000;

export type Network = {
  readonly lookup: LookupFunction;
  /** Returns what opens sockets, and resolves names for them by `resolve`. */
  readonly connector: (resolve: LookupFunction) => buildConnector.connector;
};

const SYSTEM_NETWORK: Network = {
  lookup,
  connector: (resolve) => {
    const options = { allowH2: false, timeout: IDLE_MS_MAX, lookup: resolve };
    const plain = buildConnector(options);
    // Parsing the authorities takes far longer than a handshake, so it is done once, and only for TLS.
    let secure: buildConnector.connector | undefined;
    return (target, callback) => {
      if (target.protocol !== "https:") return plain(target, callback);
      secure ??= buildConnector({ ...options, secureContext: createSecureContext({ ca: defaultAuthorities() }) });
      return secure(target, callback);
    };
  },
};

export class Dialer extends Agents {
  readonly idleMs: number;

  constructor(network = SYSTEM_NETWORK, idleMs = IDLE_MS_MAX) {
    super({ idleMs, connector: network.connector(checked(network.lookup)) });
    this.idleMs = idleMs;
  }

  /** @throws {UpstreamError} */
  override dispatcherFor(url: URL, proxy: URL | undefined, connection?: number): Dispatcher {
    if (isLinkLocal(hostnameOf(url))) throw refusal(url.hostname);
    return super.dispatcherFor(url, proxy, connection);
  }
}

/** Leaves out link-local addresses. A machine on the local network may have one beside those that work. */
function checked(resolve: LookupFunction): LookupFunction {
  return (hostname, options, callback) =>
    resolve(hostname, { ...options, all: true }, (error, found) => {
      const allowed = Array.isArray(found) ? found.filter(({ address }) => !isLinkLocal(address)) : [];
      const [first] = allowed;
      if (first === undefined) callback(error ?? refusal(hostname), []);
      else callback(null, options.all === true ? allowed : first.address, first.family);
    });
}

function refusal(hostname: string): UpstreamError {
  return new UpstreamError("invalid", `${hostname} is a link-local address, which is never dialled`);
}
