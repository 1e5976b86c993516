/**
 * Queues the pulls at this edge that its hub has not acknowledged. The queue is not persisted: after a restart all
 * stored pulls are sent again, and the hub ignores duplicates.
 */
import { EDGE_PULLS_MAX, type EdgeReport } from "../../../shared/api/edges.ts";
import type { PullRecorder } from "../../cluster/pulls/pull-recorder.ts";
import type { AgeClock } from "../../storage/expiry/age-clock.ts";
import { type Pull, readAllPulls } from "../../storage/images/pull-rows.ts";
import type { Store } from "../../storage/rows/view.ts";
import { unlessDamaged } from "../../storage/schema/envelope.ts";

/** Beyond this size the oldest pull is dropped, which bounds memory if the hub accepts no reports. */
const UNREPORTED_MAX = 100_000;

export type UnreportedPullsDeps = {
  readonly pulls: Pick<PullRecorder, "onPull">;
  readonly ageClock: Pick<AgeClock, "now">;
  readonly store: Store;
};

export class UnreportedPulls {
  readonly #deps: UnreportedPullsDeps;
  readonly #pulls = new Map<string, Pull>();
  #isLoaded = false;

  constructor(deps: UnreportedPullsDeps) {
    this.#deps = deps;
    deps.pulls.onPull((pull) => this.#add(pull));
  }

  /** Returns the pulls for the next report. Call `confirm` once the hub has recorded them. */
  async next(): Promise<{ readonly pulls: EdgeReport["pulls"]; readonly confirm: () => void }> {
    if (!this.#isLoaded) await unlessDamaged(this.#load());
    this.#isLoaded = true;
    const batch = this.#pulls.entries().take(EDGE_PULLS_MAX).toArray();
    const ages = this.#deps.ageClock.now();
    return {
      pulls: batch.map(([, { repo, name, atMs }]) => ({
        repository: repo,
        reference: name,
        agoMs: Math.max(0, Math.floor(ages.nowMs - ages.forPeerMs(atMs))),
      })),
      confirm: () => {
        for (const [key, sent] of batch) {
          const latest = this.#pulls.get(key);
          this.#pulls.delete(key);
          // An image that was pulled again moves to the end of the queue, so that it cannot starve the rest.
          if (latest !== undefined && latest !== sent) this.#add(latest);
        }
      },
    };
  }

  async #load(): Promise<void> {
    for await (const pull of readAllPulls(this.#deps.store)) if (!this.#pulls.has(keyOf(pull))) this.#add(pull);
  }

  #add(pull: Pull): void {
    this.#pulls.set(keyOf(pull), pull);
    if (this.#pulls.size > UNREPORTED_MAX) this.#pulls.delete(this.#pulls.keys().next().value ?? "");
  }
}

function keyOf({ repo, name }: Pull): string {
  return `${repo} ${name}`;
}
