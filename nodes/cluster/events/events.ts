/** Runs the background work of the event log: expiry, and events about regions. */

import { type Bound, bind } from "../../../shared/bind.ts";
import { Listeners } from "../../../shared/collections/listeners.ts";
import { isFutureDated } from "../../../shared/future-dated.ts";
import type { Ports } from "../../ports/ports.ts";
import { EVENT_RETENTION_MS, type EventRow } from "../../storage/events/event-rows.ts";
import { EventStore } from "../../storage/events/event-store.ts";
import type { AgeClock } from "../../storage/expiry/age-clock.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { RETRY_PAUSE_MS_MAX, type Workers } from "../runtime/worker.ts";
import { streamEvents } from "./event-stream.ts";
import { RegionWatch, type RegionWatchDeps } from "./region-watch.ts";

const EXPIRY_PERIOD_MS = 10 * 60_000;
/** The first page is small: usually the oldest few events show that nothing has expired. */
const FIRST_PAGE_EVENTS = 16;

type EventsDeps = Pick<Ports, "clock" | "timers" | "random" | "telemetry"> &
  Pick<RegionWatchDeps, "directory" | "membership"> & {
    readonly metadata: Metadata;
    readonly ageClock: AgeClock;
    readonly workers: Workers;
  };

export class Events {
  readonly store: EventStore;
  readonly stream: Bound<typeof streamEvents>;
  readonly #deps: EventsDeps;
  readonly #expiryListeners = new Listeners<[expired: readonly EventRow[]]>();
  readonly onExpired = this.#expiryListeners.add;

  constructor(deps: EventsDeps) {
    const { metadata } = deps;
    const store = new EventStore(metadata.rowSource());
    this.#deps = deps;
    this.store = store;
    this.stream = bind(streamEvents, { ...deps, store, self: metadata.self });
    deps.workers.add(new RegionWatch({ ...deps, store }));
    deps.workers.every(EXPIRY_PERIOD_MS, {
      name: "expire-events",
      work: async (signal) => await this.#expire(signal),
      startDelayMs: EXPIRY_PERIOD_MS,
      retryMs: () => RETRY_PAUSE_MS_MAX,
    });
  }

  async #expire(signal: AbortSignal): Promise<void> {
    const { metadata, ageClock } = this.#deps;
    if (metadata.fenceReason() !== undefined) return;
    const ages = ageClock.now();
    const limitMs = ages.cutoffMs(EVENT_RETENTION_MS);
    for (let position = 0; !signal.aborted;) {
      const page = await this.store.after(position, position === 0 ? FIRST_PAGE_EVENTS : undefined);
      const expired = page.filter(({ recordedMs }) => recordedMs < limitMs);
      const last = page.findLast(({ recordedMs }) => recordedMs < limitMs || isFutureDated(recordedMs, ages.nowMs));
      if (last === undefined) return;
      await metadata.transact(metadata.self.node, async ({ events }) => {
        for (const { seq } of expired) events.remove(seq);
      });
      this.#expiryListeners.notify(expired);
      position = last.seq;
    }
  }
}
