/** Paces the streams that this node sends to other regions: background copies yield to clients, and obey the limit. */
import type { Region } from "../../../../shared/cluster/identity.ts";
import type { Ports } from "../../../ports/ports.ts";
import type { BandwidthLimiter } from "./bandwidth-limiter.ts";

/** A yielding stream still sends this much in each pause, or its reader would take it for stalled. */
const TRICKLE_BYTES = 8 * 1024;
const TRICKLE_PAUSE_MS = 200;
/** Client streams that have moved nothing for this long are not using the link. */
const CLIENT_IDLE_MS = 2_000;

export type PacerDeps = Pick<Ports, "clock" | "timers"> & {
  readonly limiter: Pick<BandwidthLimiter, "acquire">;
};

export class Pacer {
  readonly #deps: PacerDeps;
  readonly #clients = new Map<Region, { streams: number; lastSentMs: number }>();

  constructor(deps: PacerDeps) {
    this.#deps = deps;
  }

  async *forClient(chunks: AsyncIterable<Uint8Array>, target: Region): AsyncGenerator<Uint8Array> {
    const clients = this.#clients.getOrInsert(target, { streams: 0, lastSentMs: 0 });
    clients.streams += 1;
    try {
      for await (const chunk of chunks) {
        clients.lastSentMs = this.#deps.clock.monotonicMs();
        yield chunk;
      }
    } finally {
      clients.streams -= 1;
    }
  }

  async *inBackground(
    chunks: AsyncIterable<Uint8Array>,
    target: Region,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    const { limiter, timers } = this.#deps;
    for await (const chunk of chunks) {
      for (let rest = chunk; rest.length > 0; ) {
        const isYielding = this.#isClientActive(target);
        if (isYielding) await timers.sleep(TRICKLE_PAUSE_MS, signal);
        const bytes = await limiter.acquire(
          target,
          isYielding ? Math.min(rest.length, TRICKLE_BYTES) : rest.length,
          signal,
        );
        yield rest.subarray(0, bytes);
        rest = rest.subarray(bytes);
      }
    }
  }

  #isClientActive(target: Region): boolean {
    const clients = this.#clients.get(target);
    if (clients === undefined || clients.streams === 0) return false;
    return this.#deps.clock.monotonicMs() - clients.lastSentMs < CLIENT_IDLE_MS;
  }
}
