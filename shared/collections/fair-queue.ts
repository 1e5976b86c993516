/**
 * Runs a bounded number of tasks at once, so that many requests for one expensive item neither multiply memory use nor
 * block other requests. Each name hashes to one of a few lanes, and each lane runs its tasks serially. Source:
 * McKenney, "Stochastic Fairness Queueing" (INFOCOM 1990).
 */

import { sha256 } from "../encoding/sha256.ts";
import { Mutex } from "./mutex.ts";

const LANES = 16;

export class FairQueue {
  readonly #lanes = new Map<number, Mutex>();

  /** Tasks of one name run one after the other, in the order of the calls. A task must not wait for another. */
  async run<T>(name: string, task: () => Promise<T>): Promise<T> {
    const index = sha256(Buffer.from(name)).readUInt8() % LANES;
    const lane = this.#lanes.getOrInsertComputed(index, () => new Mutex());
    return await lane.run(task);
  }
}
