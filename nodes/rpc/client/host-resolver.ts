/**
 * Resolves the host names of peers through the system, so that /etc/hosts and search domains apply.
 *
 * A system lookup cannot be cancelled, and libuv runs only a few at a time. With one lookup for each attempt to
 * connect, a name that is slow to fail would fill that queue and delay every other name. So attempts share one lookup
 * per name, names that were slow last time are looked up one at a time, and a cached result is used when a fresh one is
 * late.
 */
import type { LookupAddress } from "node:dns";
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { connect, isIP } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { callbackify } from "node:util";
import { LRUCache } from "lru-cache";
import { Mutex } from "../../../shared/collections/mutex.ts";
import { formatHostPort, parseHostPort } from "../../../shared/host-port.ts";
import { PEERS_MAX } from "../../../shared/limits.ts";
import type { PeerAddress } from "../../ports/peers.ts";
import type { LookupOptions } from "../tunnel/websocket.ts";
import { OPEN_TIMEOUT_MS } from "./connection.ts";

/** A lookup that takes longer counts as slow, and callers stop waiting for it. */
const SLOW_LOOKUP_MS = 1_000;
/** How long to wait for a fresh answer when an earlier one is known. */
const REFRESH_WAIT_MS = 100;

export type Lookup = (host: string) => Promise<LookupAddress[]>;

type Entry = { addresses: LookupAddress[]; isSlow: boolean; pending: Promise<void> | undefined };

export class HostResolver {
  readonly #lookup: Lookup;
  readonly #entries = new LRUCache<string, Entry>({ max: 2 * PEERS_MAX });
  readonly #slowLookups = new Mutex();

  constructor(lookUp: Lookup = async (host) => await lookup(host, { all: true })) {
    this.#lookup = lookUp;
  }

  /** Returns every `ip:port` behind `address`; none while its name does not resolve. */
  async resolveAll(address: PeerAddress): Promise<readonly PeerAddress[]> {
    const target = parseHostPort(address);
    if (target === undefined || isIP(target.host) !== 0) return [address];
    const found = await this.#resolve(target.host);
    return found.map(({ address: host }) => formatHostPort({ host, port: target.port }));
  }

  /** Returns the `ip:port` to connect to: of several, the first that accepts a connection. @throws when there is none. */
  async resolveOne(address: PeerAddress): Promise<PeerAddress> {
    const target = parseHostPort(address);
    if (target === undefined || isIP(target.host) !== 0) return address;
    const found = await this.#resolve(target.host);
    const [first] = found;
    if (first === undefined) throw new Error(`the name ${target.host} does not resolve`);
    if (found.length === 1) return formatHostPort({ ...target, host: first.address });

    const socket = connect({
      ...target,
      autoSelectFamily: true,
      lookup: (_host, _options, done) => void setImmediate(done, null, found),
    });
    try {
      await once(socket, "connect", { signal: AbortSignal.timeout(OPEN_TIMEOUT_MS) });
      return formatHostPort({ ...target, host: socket.remoteAddress ?? first.address });
    } finally {
      socket.destroy();
    }
  }

  /** Returns options with which `net.connect` resolves names here. */
  lookupOptions(): LookupOptions {
    const lookUpAll = callbackify(async (host: string): Promise<LookupAddress[]> => {
      const found = await this.#resolve(host);
      if (found.length === 0) throw new Error(`the name ${host} does not resolve`);
      return found;
    });
    return { autoSelectFamily: true, lookup: (host, _options, done) => lookUpAll(host, done) };
  }

  async #resolve(host: string): Promise<LookupAddress[]> {
    const entry = this.#entries.get(host) ?? { addresses: [], isSlow: false, pending: undefined };
    this.#entries.set(host, entry);
    const refresh = async (): Promise<void> => await this.#refresh(host, entry);
    entry.pending ??= entry.isSlow ? this.#slowLookups.run(refresh) : refresh();
    const waitMs = entry.addresses.length > 0 ? REFRESH_WAIT_MS : SLOW_LOOKUP_MS;
    await Promise.race([entry.pending, sleep(waitMs, undefined, { ref: false })]);
    return entry.addresses;
  }

  async #refresh(host: string, entry: Entry): Promise<void> {
    const startedMs = performance.now();
    try {
      entry.addresses = await this.#lookup(host);
    } catch (cause) {
      // Only "no such name" clears the cache, so peers stay reachable while the DNS server is down.
      if (cause instanceof Error && "code" in cause && cause.code === "ENOTFOUND") entry.addresses = [];
    }
    entry.isSlow = performance.now() - startedMs > SLOW_LOOKUP_MS;
    entry.pending = undefined;
  }
}
