/**
 * One HTTP/2 connection to a peer, opened when a call needs it and opened again after it was lost. It uses grpc-js, or
 * Node's own HTTP/2 where grpc-js is too slow.
 *
 * grpc-js also reconnects by itself, but not in the way that a wide-area network needs. Calls wait for as long as an
 * attempt lasts, which is two minutes when its packets vanish. After a failure it refuses calls during an exponential
 * backoff, however soon the link heals. So an attempt here has a deadline, and the pause after a failed one is short
 * and does not grow, because the callers have their own backoff.
 */
import { PeerError } from "../../../shared/cluster/peer-error.ts";
import { unlessAborted } from "../../cluster/runtime/deadline.ts";
import type { PeerAddress } from "../../ports/peers.ts";

/** Connect timeout, to which a link adds the time that its round trips currently take. */
export const OPEN_TIMEOUT_MS = 3_000;
/** Time after a failed attempt in which calls fail at once, with the same error, instead of trying again. */
const RETRY_PAUSE_MS = 200;

/** One connection, from the attempt to open it to its end. */
export type PeerTransport = {
  /** Settles once, within the connect timeout. */
  readonly opened: Promise<void>;
  /** Whether the connection appears open and accepts calls. */
  readonly isReady: () => boolean;
  /** Stops accepting calls. Running ones may finish. */
  readonly drain: () => void;
  /** Closes every socket at once, even one that is still connecting. */
  readonly destroy: () => void;
};

export type ConnectionDeps<Transport extends PeerTransport> = {
  readonly address: PeerAddress;
  /** Returns the `ip:port` for the next attempt. */
  readonly resolve: () => Promise<PeerAddress>;
  /** Starts connecting to the resolved address. */
  readonly open: (resolved: PeerAddress) => Transport;
};

export class PeerConnection<Transport extends PeerTransport> {
  readonly #deps: ConnectionDeps<Transport>;
  #current: Transport | undefined;
  #opening: Promise<Transport> | undefined;
  #failed: { readonly error: PeerError; readonly untilMs: number } | undefined;
  #isClosed = false;

  constructor(deps: ConnectionDeps<Transport>) {
    this.#deps = deps;
  }

  get address(): PeerAddress {
    return this.#deps.address;
  }

  /** As far as this side can know. */
  get isOpen(): boolean {
    return this.#current?.isReady() === true;
  }

  /**
   * Returns a connection that is open, as far as this side can know; opens one if necessary.
   * @throws {PeerError} `unreachable`
   */
  async ready(): Promise<Transport> {
    this.#expectOpen();
    if (this.#current?.isReady() === true) return this.#current;
    if (this.#failed !== undefined && performance.now() < this.#failed.untilMs) throw this.#failed.error;
    this.#opening ??= this.#open().finally(() => {
      this.#opening = undefined;
    });
    return await this.#opening;
  }

  /** Closes every socket at once. Calls that still run end as if the connection had broken. */
  close(): void {
    this.#isClosed = true;
    this.#destroy();
  }

  async #open(): Promise<Transport> {
    const { address, resolve, open } = this.#deps;
    // A connection that the peer is closing (GOAWAY) may still be finishing calls, so it is not cut off.
    this.#current?.drain();
    this.#current = undefined;
    let transport: Transport;
    try {
      const resolved = await resolve();
      this.#expectOpen();
      transport = open(resolved);
      this.#current = transport;
      await transport.opened;
    } catch (cause) {
      this.#expectOpen();
      this.#destroy();
      const error = new PeerError("unreachable", `cannot connect to ${address}`, { cause });
      this.#failed = { error, untilMs: performance.now() + RETRY_PAUSE_MS };
      throw error;
    }
    this.#expectOpen();
    return transport;
  }

  #expectOpen(): void {
    if (this.#isClosed) throw new PeerError("unreachable", `the link to ${this.#deps.address} is closed`);
  }

  #destroy(): void {
    this.#current?.destroy();
    this.#current = undefined;
  }
}

/** @throws {PeerError} `unreachable`; or the signal's reason, in which case the connection is opened anyway. */
export async function readyUnlessAborted<Transport extends PeerTransport>(
  connection: PeerConnection<Transport>,
  signal: AbortSignal,
): Promise<Transport> {
  signal.throwIfAborted();
  return await unlessAborted(connection.ready(), signal);
}
