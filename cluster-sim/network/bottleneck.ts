/**
 * One direction of a thin link with a deep queue, which all kinds of traffic share. Streams take turns to put a segment
 * into the queue while it has room, as TCP's senders do. So one download keeps it full, and even a ping waits that long.
 */
import type { World } from "../world.ts";
import { type Carry, ENVELOPE_BYTES } from "./sim-line.ts";

export type ThinLink = { readonly bytesPerSecond: number; readonly queueMs: number };

type Stream = {
  readonly unsent: { bytesLeft: number; readonly onPassed: () => void }[];
  readonly isCancelled: () => boolean;
};

const SEGMENT_BYTES = 8 * 1024;

export class Bottleneck {
  readonly #world: World;
  readonly #link: ThinLink;
  /** The streams with unsent messages, in the order of their turns. */
  readonly #waiting = new Set<Stream>();
  #emptyAtMs = 0;
  #isFull = false;

  constructor(world: World, link: ThinLink) {
    this.#world = world;
    this.#link = link;
  }

  /** Returns a stream that passes the bottleneck, and then `carry`. A cancelled one takes no further bandwidth. */
  before(carry: Carry, isCancelled: () => boolean): Carry {
    const stream: Stream = { unsent: [], isCancelled };
    return (deliver, bytes = 0) => {
      stream.unsent.push({ bytesLeft: bytes, onPassed: () => carry(deliver, bytes) });
      this.#waiting.add(stream);
      if (!this.#isFull) this.#fill();
    };
  }

  #fill(): void {
    for (const stream of this.#waiting) {
      this.#waiting.delete(stream);
      this.#enqueueSegment(stream);
      if (stream.unsent.length > 0) this.#waiting.add(stream);
      const excessMs = this.#emptyAtMs - this.#world.nowMs - this.#link.queueMs;
      if (excessMs > 0) {
        this.#isFull = true;
        this.#world.after(excessMs, () => this.#fill());
        return;
      }
    }
    this.#isFull = false;
  }

  #enqueueSegment({ unsent, isCancelled }: Stream): void {
    const [message] = unsent;
    if (message === undefined) return;
    if (isCancelled()) message.bytesLeft = 0;
    const { nowMs } = this.#world;
    const bytes = Math.min(message.bytesLeft, SEGMENT_BYTES);
    this.#emptyAtMs = Math.max(this.#emptyAtMs, nowMs) + ((ENVELOPE_BYTES + bytes) * 1000) / this.#link.bytesPerSecond;
    message.bytesLeft -= bytes;
    if (message.bytesLeft > 0) return;
    unsent.shift();
    this.#world.after(this.#emptyAtMs - nowMs, message.onPassed);
  }
}
