/**
 * Delivers this node's events to one endpoint, one at a time and in order. The position is stored after the delivery,
 * so a crash repeats events and loses none. An event is retried until it succeeds, is rejected, or expires.
 */
import type { WebhookStatusJson } from "../../../shared/api/events.ts";
import { backoffMs } from "../../../shared/backoff.ts";
import { REJECT_ON_DEFAULT, type WebhookConfig } from "../../../shared/config/sections/webhooks.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import type { SendWebhook, WebhookAnswer } from "../../ports/webhooks.ts";
import type { EventRow, Rejections } from "../../storage/events/event-rows.ts";
import type { EventStore } from "../../storage/events/event-store.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { withTimeout } from "../runtime/deadline.ts";
import { Notifier } from "../runtime/notifier.ts";
import { type Progress, RETRY_PAUSE_MS_MAX, type Workers } from "../runtime/worker.ts";
import { cloudEventOf, type EventFilter, eventFilter } from "./cloud-event.ts";

/** The timeout of one delivery. The Standard Webhooks specification recommends 15 to 30 s. */
const TIMEOUT_MS = 20_000;
const RETRY = { firstMs: 500, maxMs: RETRY_PAUSE_MS_MAX };
const RETRY_AFTER_MS_MAX = 60 * 60_000;
/** Rejections are reported until there has been none for this long. */
const REJECTION_REPORT_TTL_MS = 24 * 60 * 60_000;
const RESULTS = ["delivered", "failed", "rejected", "expired"] as const;
export const STORE_RETRY_MS = RETRY_PAUSE_MS_MAX;

type WebhookDeliveryDeps = Pick<Ports, "clock" | "timers" | "random" | "telemetry"> & {
  readonly metadata: Pick<Metadata, "self" | "transact">;
  readonly store: EventStore;
  readonly sendWebhook: SendWebhook;
  readonly workers: Workers;
};

type Outcome = {
  /** `rejected`: the event is at fault. `failed`: the endpoint or our credentials are. `gone`: stop sending. */
  readonly kind: "delivered" | "rejected" | "failed" | "gone";
  readonly reason: string;
  readonly retryAfterMs?: number | undefined;
};

type Failure = Outcome & { readonly attempts: number; readonly eventMs: number };

export class WebhookDelivery {
  readonly #deps: WebhookDeliveryDeps;
  readonly #url: string;
  readonly #endpoint: string;
  /** The key of the stored position: a hash of the URL, which may contain a secret. */
  readonly #consumerId: string;
  readonly #isWanted: EventFilter;
  readonly #rejectOn: readonly number[] | undefined;
  readonly #eventsPending = new Notifier();
  #position: number | undefined;
  /** When the event that is being delivered was recorded. */
  #waitingSinceMs: number | undefined;
  #failure: Failure | undefined;
  #rejections: Rejections | undefined;

  constructor(deps: WebhookDeliveryDeps, { url, events, match, rejectOn }: WebhookConfig, index: number) {
    this.#deps = deps;
    this.#url = url;
    this.#endpoint = `${index + 1} (${new URL(url).origin})`;
    this.#consumerId = digestOf(Buffer.from(url));
    this.#isWanted = eventFilter(events, match);
    this.#rejectOn = rejectOn;
    // Prometheus sees no increase in a series that begins at 1.
    for (const result of RESULTS) this.#count(result, 0);
    this.#setFailure(undefined);
    deps.store.onAppended(() => this.#eventsPending.notify());
    deps.workers.add({
      name: `webhook-${index + 1}`,
      work: async (signal) => await this.#work(signal),
      waitForWork: async (signal) => await this.#eventsPending.next(signal),
      eventDelayMs: () => Math.max(0, deps.clock.wallMs() - (this.#waitingSinceMs ?? Number.POSITIVE_INFINITY)),
      retryMs: () => this.#retryMs(),
    });
  }

  get status(): WebhookStatusJson {
    const [failure, rejected] = [this.#failure, this.#recentRejections()];
    const status = {
      endpoint: this.#endpoint,
      failures: failure?.attempts ?? 0,
      ...(rejected > 0 ? { rejected } : {}),
    };
    if (failure === undefined) return status;
    return { ...status, waitingSince: new Date(failure.eventMs).toISOString(), error: failure.reason };
  }

  /** The number of the last event that needs no delivery any more. */
  get position(): number {
    return this.#position ?? 0;
  }

  /** Loads the start position; a new endpoint gets no earlier events. Call it before the node accepts pushes. */
  async open(): Promise<number> {
    const { store } = this.#deps;
    const [stored, head] = await Promise.all([store.positionOf(this.#consumerId), store.head()]);
    this.#rejections = await store.rejectionsOf(this.#consumerId);
    const position = Math.min(stored ?? head, head);
    this.#position = position;
    if (position !== stored) await this.#savePosition(position);
    return position;
  }

  /** Reports those of the `expired` events that the endpoint never got. */
  reportExpired(expired: readonly EventRow[]): void {
    const events = expired.filter((event) => this.#isUndelivered(event)).length;
    if (events === 0) return;
    this.#count("expired", events);
    this.#deps.telemetry.log("error", "events expired before a webhook took them", {
      endpoint: this.#endpoint,
      events,
    });
  }

  #isUndelivered(event: EventRow): boolean {
    const { seq, isLocal } = event;
    return isLocal && seq > (this.#position ?? seq) && this.#isWanted(event);
  }

  async #work(signal: AbortSignal): Promise<Progress> {
    const page = await this.#deps.store.after(this.#position ?? (await this.open()));
    if (page.length === 0) {
      this.#waitingSinceMs = undefined;
      // The event that failed may have expired.
      this.#setFailure(undefined);
      return "idle";
    }
    if (await this.#deliverPage(page, signal)) {
      // Avoid returning `busy`: the worker pauses after a busy step, which would delay the next event.
      this.#eventsPending.notify();
      return "idle";
    }
    const endpoint = this.#endpoint;
    const { kind, reason } = this.#failure ?? {};
    if (kind !== "gone") throw new Error(`a delivery to webhook ${endpoint} failed: ${reason}`);
    this.#deps.telemetry.log("warn", "a webhook is gone", { endpoint, reason });
    return "done";
  }

  /** @returns whether every event of the page was handled. */
  async #deliverPage(page: readonly EventRow[], signal: AbortSignal): Promise<boolean> {
    let lastHandledSeq: number | undefined;
    for (const event of page) {
      const isWaiting = this.#isUndelivered(event);
      this.#waitingSinceMs = isWaiting ? event.recordedMs : undefined;
      if (isWaiting && !(await this.#deliver(event, signal))) break;
      if (isWaiting) lastHandledSeq = event.seq;
      this.#position = event.seq;
    }
    if (lastHandledSeq !== undefined) await this.#savePosition(lastHandledSeq);
    return this.#position === page.at(-1)?.seq;
  }

  /** @returns whether the event was delivered or permanently rejected. */
  async #deliver(event: EventRow, signal: AbortSignal): Promise<boolean> {
    const attempts = (this.#failure?.attempts ?? 0) + 1;
    const outcome = await this.#send(event, signal);
    if (outcome.kind !== "delivered" && outcome.kind !== "rejected") {
      if (signal.aborted) return false;
      this.#count("failed");
      this.#setFailure({ ...outcome, attempts, eventMs: event.timeMs });
      return false;
    }
    this.#setFailure(undefined);
    if (outcome.kind === "rejected") await this.#markRejected(event, outcome.reason);
    this.#count(outcome.kind);
    return true;
  }

  async #send(row: EventRow, signal: AbortSignal): Promise<Outcome> {
    const { metadata, sendWebhook, timers } = this.#deps;
    const message = { url: this.#url, id: row.id, body: JSON.stringify(cloudEventOf(row, metadata.self.cluster)) };
    try {
      const answer = await withTimeout(
        timers,
        TIMEOUT_MS,
        async (deadline) => await sendWebhook(message, deadline),
        signal,
      );
      return outcomeOf(answer, this.#rejectOn);
    } catch (cause) {
      // A host with several addresses fails with an error for each, and no message of its own.
      return { kind: "failed", reason: messageOf(cause instanceof AggregateError ? cause.errors[0] : cause) };
    }
  }

  /** One batch marks the event and moves past it, so none is skipped without a trace. */
  async #markRejected({ seq, id, type }: EventRow, reason: string): Promise<void> {
    const { metadata, clock, telemetry } = this.#deps;
    const rejections = { count: this.#recentRejections() + 1, lastMs: Math.floor(clock.wallMs()) };
    await metadata.transact(metadata.self.node, async ({ events }) => {
      await events.markRejected(seq, `webhook ${this.#endpoint}: ${reason}`);
      events.setRejections(this.#consumerId, rejections);
      events.setPosition(this.#consumerId, seq);
    });
    this.#rejections = rejections;
    telemetry.log("warn", "a webhook rejected an event", { endpoint: this.#endpoint, id, type, reason });
  }

  #recentRejections(): number {
    const { count = 0, lastMs = 0 } = this.#rejections ?? {};
    return this.#deps.clock.wallMs() - lastMs < REJECTION_REPORT_TTL_MS ? count : 0;
  }

  /** Backs off by the event's attempts, not the worker's: a step may deliver many before one fails. Adds jitter. */
  #retryMs(): number {
    if (this.#failure === undefined) return STORE_RETRY_MS;
    const { attempts, retryAfterMs = 0 } = this.#failure;
    const jitteredMs = backoffMs(RETRY, attempts) * (1 - this.#deps.random.fraction() / 2);
    return Math.min(retryAfterMs, RETRY_AFTER_MS_MAX) + jitteredMs;
  }

  #setFailure(failure: Failure | undefined): void {
    this.#failure = failure;
    this.#deps.telemetry.set("meridian_webhook_failing", { endpoint: this.#endpoint }, failure === undefined ? 0 : 1);
  }

  #count(result: (typeof RESULTS)[number], amount = 1): void {
    this.#deps.telemetry.count("meridian_webhook_deliveries_total", { endpoint: this.#endpoint, result }, amount);
  }

  async #savePosition(position: number): Promise<void> {
    const { metadata } = this.#deps;
    await metadata.transact(metadata.self.node, async ({ events }) => events.setPosition(this.#consumerId, position));
  }
}

/** Classifies a response. All but rejections follow Standard Webhooks, "Delivery success and failure". */
function outcomeOf({ status, retryAfterMs }: WebhookAnswer, rejectOn = REJECT_ON_DEFAULT): Outcome {
  const reason = `it answered ${status}`;
  if (status < 300) return { kind: "delivered", reason };
  if (status < 400) return { kind: "failed", reason: `${reason}, and redirects are not followed`, retryAfterMs };
  // With `Retry-After`, the rejection is not permanent.
  if (rejectOn.includes(status)) {
    return { kind: retryAfterMs === undefined ? "rejected" : "failed", reason, retryAfterMs };
  }
  if (status === 410) return { kind: "gone", reason: `${reason}, and gets nothing more until the node restarts` };
  return { kind: "failed", reason, retryAfterMs };
}
