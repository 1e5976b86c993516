/**
 * Delivers this node's events to one endpoint, one at a time and in order. The position is stored after the delivery,
 * so a crash repeats events and loses none. A failed event is retried until it succeeds or expires.
 */
import type { WebhookStatusJson } from "../../../shared/api/events.ts";
import { backoffMs } from "../../../shared/backoff.ts";
import type { WebhookConfig } from "../../../shared/config/sections/webhooks.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Timers } from "../../ports/timers.ts";
import type { SendWebhook } from "../../ports/webhooks.ts";
import type { EventRow } from "../../storage/events/event-rows.ts";
import type { EventStore } from "../../storage/events/event-store.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { within } from "../runtime/deadline.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { Progress, Workers } from "../runtime/worker.ts";
import { cloudEventOf, type EventFilter, eventFilter } from "./cloud-event.ts";

const TIMEOUT_MS = 10_000;
const RETRY = { firstMs: 500, maxMs: 30_000 };
export const STORE_RETRY_MS = 30_000;

type WebhookDeliveryDeps = {
  readonly metadata: Pick<Metadata, "self" | "transact">;
  readonly store: EventStore;
  readonly sendWebhook: SendWebhook;
  readonly timers: Timers;
  readonly workers: Workers;
  readonly telemetry: Telemetry;
};

export class WebhookDelivery {
  readonly #deps: WebhookDeliveryDeps;
  readonly #url: string;
  /** Names the stored position by a hash, because a URL may hold a secret. */
  readonly #consumer: string;
  readonly #isWanted: EventFilter;
  readonly #unread = new Notifier();
  #position: number | undefined;
  #status: WebhookStatusJson;

  constructor(deps: WebhookDeliveryDeps, { url, events, match }: WebhookConfig, index: number) {
    this.#deps = deps;
    this.#url = url;
    this.#consumer = digestOf(Buffer.from(url));
    this.#isWanted = eventFilter(events, match);
    this.#status = { endpoint: `${index + 1} (${new URL(url).origin})`, failures: 0 };
    deps.store.onAppended(() => this.#unread.notify());
    deps.workers.add({
      name: `webhook-${index + 1}`,
      work: async (signal) => await this.#work(signal),
      waitForWork: async (signal) => await this.#unread.next(signal),
      // The back-off is that of the event: a step may deliver many before one fails.
      retryMs: () => (this.#status.failures === 0 ? STORE_RETRY_MS : backoffMs(RETRY, this.#status.failures)),
    });
  }

  get status(): WebhookStatusJson {
    return this.#status;
  }

  /** Finds where to begin: a new endpoint gets no earlier events. Call it before the node takes pushes. */
  async open(): Promise<number> {
    const { store } = this.#deps;
    const [stored, head] = await Promise.all([store.positionOf(this.#consumer), store.head()]);
    const position = Math.min(stored ?? head, head);
    this.#position = position;
    if (position !== stored) await this.#save(position);
    return position;
  }

  async #work(signal: AbortSignal): Promise<Progress> {
    const page = await this.#deps.store.after(this.#position ?? (await this.open()));
    if (page.length === 0) return "idle";
    if (!(await this.#deliverPage(page, signal))) {
      throw new Error(`a delivery to webhook ${this.#status.endpoint} failed: ${this.#status.error}`);
    }
    // Not `busy`: the rest after such a step would delay the next event.
    this.#unread.notify();
    return "idle";
  }

  /** @returns whether it got to the end of the page. */
  async #deliverPage(page: readonly EventRow[], signal: AbortSignal): Promise<boolean> {
    let delivered: number | undefined;
    for (const event of page) {
      if (event.isLocal && this.#isWanted(event)) {
        if (!(await this.#deliver(event, signal))) break;
        delivered = event.seq;
      }
      this.#position = event.seq;
    }
    if (delivered !== undefined) await this.#save(delivered);
    return this.#position === page.at(-1)?.seq;
  }

  async #deliver(row: EventRow, signal: AbortSignal): Promise<boolean> {
    const { metadata, sendWebhook, timers, telemetry } = this.#deps;
    const { endpoint, failures } = this.#status;
    const event = cloudEventOf(row, metadata.self.cluster);
    const message = { url: this.#url, id: event.id, body: JSON.stringify(event) };
    try {
      await within(timers, TIMEOUT_MS, async (deadline) => await sendWebhook(message, deadline), signal);
    } catch (cause) {
      if (signal.aborted) return false;
      const error = messageOf(cause);
      this.#status = { endpoint, failures: failures + 1, waitingSince: event.time, error };
      telemetry.count("meridian_webhook_deliveries_total", { endpoint, result: "failed" });
      return false;
    }
    this.#status = { endpoint, failures: 0 };
    telemetry.count("meridian_webhook_deliveries_total", { endpoint, result: "delivered" });
    return true;
  }

  async #save(position: number): Promise<void> {
    const { metadata } = this.#deps;
    await metadata.transact(metadata.self.node, async ({ events }) => events.setPosition(this.#consumer, position));
  }
}
