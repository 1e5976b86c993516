/** Stores buffered records ahead of their flush. They stay in the buffer, so that repeats cause no further write. */
import { InvariantError } from "../../../shared/invariant.ts";
import type { Ports } from "../../ports/ports.ts";
import { type Pull, putPull } from "../../storage/images/pull-rows.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { pause } from "../runtime/deadline.ts";
import { mayWriteStatistics } from "../runtime/may-write-statistics.ts";
import type { Workers } from "../runtime/worker.ts";

export const PULLS_PER_TRANSACTION = 250;
/** The time between two writes, so that a client that reads many tags does not cause a sync for each. */
const GATHER_MS = 100;

type FirstPullsDeps = Pick<Ports, "timers"> & { readonly metadata: Metadata; readonly workers: Workers };

export class FirstPulls {
  readonly #deps: FirstPullsDeps;
  readonly #buffer: ReadonlyMap<string, Pull>;
  readonly #keys = new Set<string>();
  #isWriting = false;

  constructor(deps: FirstPullsDeps, buffer: ReadonlyMap<string, Pull>) {
    this.#deps = deps;
    this.#buffer = buffer;
  }

  /** Stores the buffer's record with this key in the background. */
  store(key: string): void {
    const { workers } = this.#deps;
    if (workers.signal.aborted || !mayWriteStatistics(this.#deps)) return;
    this.#keys.add(key);
    if (this.#isWriting) return;
    this.#isWriting = true;
    workers.begin(async () => await this.#writeAll());
  }

  async #writeAll(): Promise<void> {
    const { metadata, timers, workers } = this.#deps;
    while (this.#keys.size > 0 && !workers.signal.aborted) {
      const batch = this.#keys.values().take(PULLS_PER_TRANSACTION).toArray();
      for (const key of batch) this.#keys.delete(key);
      try {
        await metadata.transact(metadata.self.node, async (transaction) => {
          for (const pull of batch.flatMap((key) => this.#buffer.get(key) ?? [])) await putPull(transaction, pull);
        });
      } catch (cause) {
        // The next flush tries again, and reports the failure.
        if (cause instanceof InvariantError) throw cause;
      }
      if (this.#keys.size < PULLS_PER_TRANSACTION) await pause(timers, GATHER_MS, workers.signal);
    }
    this.#isWriting = false;
  }
}
