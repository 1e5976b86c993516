/**
 * Slows the plain download of a layer while its delta arrives, so that the delta gets most of a slow link, however
 * many connections the download has. The download still takes a chunk per second, so its clients keep getting bytes.
 */
import type { Digest } from "../../../../shared/oci/digest.ts";
import type { Ports } from "../../../ports/ports.ts";
import { pause } from "../../runtime/deadline.ts";

/** How long a chunk of the delta keeps its priority, and so the longest pause between two chunks of the download. */
const CLAIM_MS = 1_000;

type Claim = { untilMs: number; readonly released: AbortController };

export class DeltaPriority {
  readonly #deps: Pick<Ports, "clock" | "timers">;
  readonly #claims = new Map<Digest, Claim>();

  constructor(deps: Pick<Ports, "clock" | "timers">) {
    this.#deps = deps;
  }

  /** To be called for each chunk of the delta, and followed by `release`. */
  renew(layer: Digest): void {
    const claim = this.#claims.getOrInsertComputed(layer, () => ({ untilMs: 0, released: new AbortController() }));
    claim.untilMs = this.#deps.clock.monotonicMs() + CLAIM_MS;
  }

  release(layer: Digest): void {
    this.#claims.get(layer)?.released.abort();
    this.#claims.delete(layer);
  }

  async *throttle(layer: Digest, chunks: AsyncIterable<Uint8Array>, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const { clock, timers } = this.#deps;
    for await (const chunk of chunks) {
      yield chunk;
      const claim = this.#claims.get(layer);
      if (claim === undefined || clock.monotonicMs() >= claim.untilMs) continue;
      await pause(timers, claim.untilMs - clock.monotonicMs(), AbortSignal.any([signal, claim.released.signal]));
    }
  }
}
