/** Runs the background work of the event log: expiry, events about regions, and one worker per webhook. */

import type { WebhookStatusJson } from "../../../shared/api/events.ts";
import { type Bound, bind } from "../../../shared/bind.ts";
import type { WebhookConfig } from "../../../shared/config/sections/webhooks.ts";
import { isFutureDated } from "../../../shared/future-dated.ts";
import { InvariantError, invariant } from "../../../shared/invariant.ts";
import type { Ports } from "../../ports/ports.ts";
import { EVENT_RETENTION_MS } from "../../storage/events/event-rows.ts";
import { EventStore } from "../../storage/events/event-store.ts";
import type { AgeClock } from "../../storage/expiry/age-clock.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Workers } from "../runtime/worker.ts";
import { streamEvents } from "./event-stream.ts";
import { RegionWatch, type RegionWatchDeps } from "./region-watch.ts";
import { STORE_RETRY_MS, WebhookDelivery } from "./webhook-delivery.ts";

const EXPIRY_PERIOD_MS = 10 * 60_000;
const DELIVERY_POLL_MS = 250;
/** The first page is small: usually the oldest few events show that nothing has expired. */
const FIRST_PAGE_EVENTS = 16;

type EventsDeps = Pick<Ports, "clock" | "timers" | "random" | "telemetry" | "sendWebhook"> &
  Pick<RegionWatchDeps, "directory" | "membership"> & {
    readonly metadata: Metadata;
    readonly ageClock: AgeClock;
    readonly workers: Workers;
  };

export class Events {
  readonly store: EventStore;
  readonly stream: Bound<typeof streamEvents>;
  readonly #deps: EventsDeps;
  readonly #deliveries: readonly WebhookDelivery[];

  private constructor(deps: EventsDeps, webhooks: readonly WebhookConfig[]) {
    const { metadata, sendWebhook } = deps;
    const store = new EventStore(metadata.rowSource());
    this.#deps = deps;
    this.store = store;
    this.stream = bind(streamEvents, { ...deps, store, self: metadata.self });
    this.#deliveries = webhooks.map((webhook, index) => {
      invariant(sendWebhook !== undefined, "a node with webhooks can send them");
      return new WebhookDelivery({ ...deps, store, sendWebhook }, webhook, index);
    });
    deps.workers.add(new RegionWatch({ ...deps, store }));
    deps.workers.every(EXPIRY_PERIOD_MS, {
      name: "expire-events",
      work: async (signal) => await this.#expire(signal),
      startDelayMs: EXPIRY_PERIOD_MS,
      retryMs: () => STORE_RETRY_MS,
    });
  }

  static async open(deps: EventsDeps, webhooks: readonly WebhookConfig[]): Promise<Events> {
    const events = new Events(deps, webhooks);
    for (const delivery of events.#deliveries) {
      // A full or failed disk must not keep the node from serving pulls.
      await delivery.open().catch((error: unknown) => {
        if (error instanceof InvariantError) throw error;
        deps.telemetry.log("warn", "cannot use the event log", { error });
      });
    }
    return events;
  }

  webhooks(): WebhookStatusJson[] {
    return this.#deliveries.map(({ status }) => status);
  }

  /**
   * Waits until the webhooks have taken the events recorded so far, or none has taken one for `timeoutMs`. Returns the
   * endpoints that still lack some.
   */
  async awaitDeliveries(
    { timeoutMs, skipsFailing }: { readonly timeoutMs: number; readonly skipsFailing: boolean },
    signal: AbortSignal,
  ): Promise<readonly WebhookStatusJson[]> {
    const { clock, timers } = this.#deps;
    if (this.#deliveries.length === 0) return [];
    const head = await this.store.head();
    let progress = { eventsLeft: Number.POSITIVE_INFINITY, atMs: 0 };
    for (;;) {
      const behind = this.#deliveries.filter(({ position }) => position < head);
      const eventsLeft = behind.reduce((sum, { position }) => sum + head - position, 0);
      if (eventsLeft < progress.eventsLeft) progress = { eventsLeft, atMs: clock.monotonicMs() };
      const endpoints = behind.map(({ status }) => status);
      const isDone = endpoints.every(({ failures }) => skipsFailing && failures > 0);
      if (isDone || clock.monotonicMs() - progress.atMs >= timeoutMs) return endpoints;
      await timers.sleep(DELIVERY_POLL_MS, signal);
    }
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
      for (const delivery of this.#deliveries) delivery.reportExpired(expired);
      position = last.seq;
    }
  }
}
