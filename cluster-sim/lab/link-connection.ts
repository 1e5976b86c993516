/** One connection through the simulated network: a socket at each end, and a {@link Pipe} each way. */
import { once } from "node:events";
import type { Socket } from "node:net";

import type { LinkDirection } from "./link-direction.ts";
import { Pipe } from "./pipe.ts";
import { sleepUntil } from "./sleep-until.ts";

export type LinkDirections = {
  /** Bytes from the dialler to the target. */
  readonly upstream: LinkDirection;
  /** Bytes from the target to the dialler. */
  readonly downstream: LinkDirection;
};

/** The target's socket, or a function that begins to connect it once the handshake has crossed the line. */
type FarEnd = Socket | (() => Socket);

export class LinkConnection {
  readonly #near: Socket;
  readonly #directions: LinkDirections;
  readonly #farEnd: FarEnd;
  readonly #over = new AbortController();
  #far: Socket | undefined;

  constructor(near: Socket, farEnd: FarEnd, directions: LinkDirections) {
    this.#near = near;
    this.#farEnd = farEnd;
    this.#directions = directions;
    if (typeof farEnd !== "function") this.#far = farEnd;
  }

  start(): void {
    this.#run().catch(() => {
      if (!this.#over.signal.aborted) this.reset();
    });
  }

  reset(): void {
    this.#over.abort();
    resetSocket(this.#near);
    resetSocket(this.#far);
  }

  /** Resets the far end. The near end is not told, and what it sends is lost. */
  forgetFarEnd(): void {
    this.#over.abort();
    resetSocket(this.#far);
    this.#near.once("end", () => this.#near.destroy());
    this.#near.resume();
  }

  async #run(): Promise<void> {
    const { upstream, downstream } = this.#directions;
    const { signal } = this.#over;
    const up = new Pipe(this.#near, upstream, signal);
    const taken = [up.takeIn()];

    const isHeldBack = upstream.isCut || downstream.isCut;
    await this.#shakeHands();
    // A dialler that gave up while the line was cut never reaches the far end: its SYN would not be sent again.
    if (isHeldBack && up.hasSourceEnded) {
      this.reset();
      return;
    }

    const far = await this.#dial();
    const down = new Pipe(far, downstream, signal);
    taken.push(down.takeIn());
    const endings = await Promise.allSettled([this.#carry(up, far), this.#carry(down, this.#near)]);
    const isBroken = endings.some(({ status }) => status === "rejected");
    if (isBroken && !signal.aborted) this.reset();
    this.#over.abort();
    await Promise.all(taken);
  }

  /** SYN there, SYN-ACK back: a connection takes a round trip, over a line that is whole both ways. */
  async #shakeHands(): Promise<void> {
    const { upstream, downstream } = this.#directions;
    const { signal } = this.#over;
    await upstream.whole(signal);
    await sleepUntil(performance.now() + upstream.travelMs() + downstream.travelMs(), signal);
    await upstream.whole(signal);
    await downstream.whole(signal);
  }

  /** @throws when the target does not listen. */
  async #dial(): Promise<Socket> {
    if (typeof this.#farEnd !== "function") return this.#farEnd;
    const far = this.#farEnd();
    far.on("error", () => undefined);
    this.#far = far;
    await once(far, "connect", { signal: this.#over.signal });
    return far;
  }

  async #carry(pipe: Pipe, target: Socket): Promise<void> {
    if ((await pipe.deliverTo(target)) === "reset") this.reset();
  }
}

/**
 * Breaks a connection, if there is one. Node can't reset a socket while it is sending its FIN: it would never close it,
 * and the process would spin for ever at its exit. Such a socket is only closed.
 */
export function resetSocket(socket: Socket | undefined): void {
  if (socket?.writableEnded === true && !socket.writableFinished) socket.destroy();
  else socket?.resetAndDestroy();
}
