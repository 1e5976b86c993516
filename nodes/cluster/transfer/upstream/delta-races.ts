/** What the plain download of a layer and its delta know of each other while they race. */
import type { Digest } from "../../../../shared/oci/digest.ts";
import type { Clock } from "../../../ports/clock.ts";

/** After this silence a delta no longer counts as arriving. Beside many connections, its chunks come seconds apart. */
const SILENCE_MS_MAX = 5_000;

export type DeltaRace = {
  /** What the download has received since the race began, in any order. */
  downloadedBytes: number;
  /** Monotonic time of the delta's request, or of its latest chunk. */
  deltaActiveAtMs: number;
};

export class DeltaRaces {
  readonly #clock: Clock;
  readonly #races = new Map<Digest, DeltaRace>();

  constructor({ clock }: { readonly clock: Clock }) {
    this.#clock = clock;
  }

  /** A layer has one race at a time, which ends at its disposal. */
  begin(layer: Digest): DeltaRace & Disposable {
    const end = (): void => void this.#races.delete(layer);
    const race = { downloadedBytes: 0, deltaActiveAtMs: Number.NEGATIVE_INFINITY, [Symbol.dispose]: end };
    this.#races.set(layer, race);
    return race;
  }

  isDeltaArriving(layer: Digest): boolean {
    const race = this.#races.get(layer);
    return race !== undefined && this.#clock.monotonicMs() - race.deltaActiveAtMs < SILENCE_MS_MAX;
  }

  /** Passes on the chunks of one request of the download. */
  async *count(layer: Digest, chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const chunk of chunks) {
      const race = this.#races.get(layer);
      if (race !== undefined) race.downloadedBytes += chunk.length;
      yield chunk;
    }
  }
}
