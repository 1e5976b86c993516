/** The spare connections that nodes with `peers.dialOut` have opened to this one: see `spare-protocol.ts`. */
import { EventEmitter, once } from "node:events";
import type { Duplex } from "node:stream";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { unlessAborted } from "../../cluster/runtime/deadline.ts";
import { PING, PING_PERIOD_MS, SPARES_PER_PEER, TAKE, waitForTake } from "./spare-protocol.ts";

type Spare = {
  readonly node: NodeId;
  readonly socket: Duplex;
  readonly pings: NodeJS.Timeout;
  readonly isTaken: Promise<boolean>;
};

export class SparePool {
  /** Oldest first. */
  readonly #spares = new Set<Spare>();
  readonly #events = new EventEmitter<{ added: [] }>().setMaxListeners(0);

  /** `node` must be the name in the caller's certificate. */
  add(node: NodeId, socket: Duplex): void {
    const pings = setInterval(() => socket.write(PING), PING_PERIOD_MS).unref();
    const spare = { node, socket, pings, isTaken: waitForTake(socket) };
    this.#spares.add(spare);
    socket.once("close", () => this.#remove(spare));
    // A node opens more only when it has given up the old ones, or has restarted.
    for (const old of this.#sparesOf(node).slice(0, -SPARES_PER_PEER)) this.#close(old);
    this.#events.emit("added");
  }

  /** Returns a connection to the peer listener of `node`. Waits for a spare until `signal` aborts. */
  async take(node: NodeId, signal: AbortSignal): Promise<Duplex> {
    for (;;) {
      signal.throwIfAborted();
      const newest = this.#sparesOf(node).at(-1);
      if (newest === undefined) await once(this.#events, "added", { signal });
      else if (await this.#tryTake(newest, signal)) return newest.socket;
    }
  }

  /** Closes the spares that have not been taken. */
  close(): void {
    for (const spare of this.#spares) this.#close(spare);
  }

  async #tryTake(spare: Spare, signal: AbortSignal): Promise<boolean> {
    this.#remove(spare);
    spare.socket.write(TAKE);
    try {
      return await unlessAborted(spare.isTaken, signal);
    } catch (cause) {
      spare.socket.destroy();
      throw cause;
    }
  }

  #sparesOf(node: NodeId): readonly Spare[] {
    return [...this.#spares].filter((spare) => spare.node === node);
  }

  #close(spare: Spare): void {
    this.#remove(spare);
    spare.socket.destroy();
  }

  #remove(spare: Spare): void {
    clearInterval(spare.pings);
    this.#spares.delete(spare);
  }
}
