/** Keeps one delivery running for each webhook that is in force, and removes what others have left in the store. */
import type { WebhookStatusJson } from "../../../shared/api/events.ts";
import {
  SAMPLE_EVENT_TYPE,
  type WebhookDeliveryJson,
  type WebhookReport,
  type WebhookTestJson,
} from "../../../shared/api/webhooks.ts";
import { Mutex } from "../../../shared/collections/mutex.ts";
import { defined } from "../../../shared/defined.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { secretsOfWebhook } from "../../../shared/policy/sections/webhooks.ts";
import type { RestoredNode } from "../../storage/metadata/restored-node.ts";
import { sourceOf } from "../events/cloud-event.ts";
import type { Events } from "../events/events.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { Secrets } from "../secrets/secrets.ts";
import { postEvent } from "./post-event.ts";
import { policyWebhook, type Webhook } from "./webhook.ts";
import { WebhookDelivery, type WebhookDeliveryDeps } from "./webhook-delivery.ts";

const DELIVERY_POLL_MS = 250;
const IN_RESCUE = "this node sends nothing in rescue mode";

export type WebhooksDeps = WebhookDeliveryDeps & {
  readonly policy: Pick<
    PolicyView,
    "current" | "hasHadWebhooks" | "heldWebhooks" | "webhookStart" | "unreadable" | "onChange"
  >;
  readonly secrets: Pick<Secrets, "read" | "onValueChanged">;
  /** They are in force until the policy has had a `webhooks` section. */
  readonly nodeWebhooks: readonly Webhook[];
  readonly onExpired: Events["onExpired"];
  readonly restored: Pick<RestoredNode, "pending">;
  readonly isRescue: boolean;
};

/** `version` changes with any key of the webhook. */
type Wanted = { readonly webhook: Webhook; readonly version: string };

export class Webhooks {
  readonly #deps: WebhooksDeps;
  readonly #mutex = new Mutex();
  /** By consumer, in the order of the policy. */
  #running = new Map<string, { readonly delivery: WebhookDelivery; readonly version: string }>();

  private constructor(deps: WebhooksDeps) {
    this.#deps = deps;
    deps.onExpired((expired) => {
      for (const delivery of this.#deliveries()) delivery.reportExpired(expired);
    });
    const changed = new Notifier();
    deps.policy.onChange(() => changed.notify());
    deps.secrets.onValueChanged((secret) => {
      const users = deps.policy.current().webhooks.filter((rule) => secretsOfWebhook(rule).includes(secret));
      for (const { name } of users) this.retry(name);
      if (users.length > 0) changed.notify();
    });
    deps.workers.add({
      name: "webhooks",
      work: async () => {
        await this.#followPolicy();
        return "idle";
      },
      waitForWork: async (signal) => await changed.next(signal),
      retryEarly: changed,
    });
  }

  static async open(deps: WebhooksDeps): Promise<Webhooks> {
    const webhooks = new Webhooks(deps);
    await webhooks.#tryToFollowPolicy();
    return webhooks;
  }

  /** Answers from memory. */
  status(): WebhookStatusJson[] {
    return this.#deliveries().map(({ status }) => status);
  }

  /** Answers `PeerCalls.webhooks`. */
  async reports(): Promise<readonly WebhookReport[]> {
    if (this.#deps.isRescue) {
      const delivery = { state: "paused", problem: IN_RESCUE, backlog: 0, rejected: 0 } as const;
      return [...this.#wanted().values()].map(({ webhook }) => reportOf(webhook, delivery));
    }
    await this.#tryToFollowPolicy();
    return await Promise.all(this.#deliveries().map(async (one) => reportOf(one.webhook, await one.describe())));
  }

  /** Ends the pause after a failure, such as the long one after a 410. */
  retry(name: string): void {
    for (const delivery of this.#deliveries()) if (delivery.webhook.description.name === name) delivery.retryNow();
  }

  /** Posts a sample ahead of the backlog, and whatever the webhook's filters. @throws {RegistryError} `NAME_UNKNOWN` */
  async test(name: string, actor: string, signal: AbortSignal): Promise<WebhookTestJson> {
    const { clock, metadata, random } = this.#deps;
    const { node, region, cluster } = metadata.self;
    const wanted = [...this.#wanted().values()].map((one) => one.webhook);
    const webhook = wanted.find(({ description }) => description.source === "policy" && description.name === name);
    if (webhook === undefined) {
      const message = "the policy has no webhook of that name";
      throw new RegistryError("NAME_UNKNOWN", { hint: "meridian webhook list shows them" }, { message });
    }

    const startedMs = clock.monotonicMs();
    const sample = {
      specversion: "1.0",
      id: `test-${random.bytes(8).toHex()}`,
      source: sourceOf(cluster),
      type: SAMPLE_EVENT_TYPE,
      subject: name,
      time: new Date(clock.wallMs()).toISOString(),
      data: { node, region, actor },
    } as const;
    const { answer } = await postEvent(this.#deps, webhook, sample, signal);
    return { name, node, ...answer, tookMs: Math.round(clock.monotonicMs() - startedMs) };
  }

  /**
   * Waits until the webhooks have taken the events recorded so far, or none has taken one for `timeoutMs`. Returns those
   * that still lack some.
   */
  async awaitDeliveries(
    { timeoutMs, skipsFailing }: { readonly timeoutMs: number; readonly skipsFailing: boolean },
    signal: AbortSignal,
  ): Promise<readonly WebhookStatusJson[]> {
    const { clock, timers, store } = this.#deps;
    if (this.#deps.isRescue || this.#running.size + this.#wanted().size === 0) return [];
    const head = await store.head();
    let progress = { eventsLeft: Number.POSITIVE_INFINITY, atMs: 0 };
    for (;;) {
      await this.#tryToFollowPolicy();
      const behind = this.#deliveries().filter(({ position }) => position.seq < head);
      const eventsLeft = behind.reduce((sum, { position }) => sum + head - position.seq, 0);
      if (eventsLeft < progress.eventsLeft) progress = { eventsLeft, atMs: clock.monotonicMs() };
      const endpoints = behind.map(({ status }) => status);
      const isDone = endpoints.every(({ failures }) => skipsFailing && failures > 0);
      if (isDone || clock.monotonicMs() - progress.atMs >= timeoutMs) return endpoints;
      await timers.sleep(DELIVERY_POLL_MS, signal);
    }
  }

  #deliveries(): readonly WebhookDelivery[] {
    return [...this.#running.values()].map(({ delivery }) => delivery);
  }

  #wanted(): ReadonlyMap<string, Wanted> {
    const { policy, secrets, nodeWebhooks } = this.#deps;
    const wanted = policy.hasHadWebhooks()
      ? policy.current().webhooks.map((rule) => {
          const start = policy.webhookStart(rule.name);
          const version = JSON.stringify([rule, start, policy.heldWebhooks().includes(rule.name)]);
          return { webhook: policyWebhook(secrets, rule, start), version };
        })
      : nodeWebhooks.map((webhook) => ({ webhook, version: "" }));
    return new Map(
      wanted.map(({ webhook, version }) => [webhook.consumer, { webhook: this.#guarded(webhook), version }]),
    );
  }

  /** Asks before each attempt, because the end of a restore is not in step with `#followPolicy`. */
  #guarded(webhook: Webhook): Webhook {
    const target = async () => {
      const reason = this.#whyPaused(webhook);
      if (reason !== undefined) throw new Error(reason);
      return await webhook.target();
    };
    return { ...webhook, target };
  }

  #whyPaused({ description: { name, source } }: Webhook): string | undefined {
    const { policy, restored, isRescue } = this.#deps;
    if (isRescue) return IN_RESCUE;
    if (restored.pending !== undefined) return "this node was restored, and does not know yet whether it was removed";
    if (source === "configuration") return policy.hasHadWebhooks() ? "the policy's webhooks replace it" : undefined;
    if (!policy.heldWebhooks().includes(name)) return undefined;
    return "a snapshot after the restored one has removed or changed it; apply the policy again";
  }

  async #tryToFollowPolicy(): Promise<void> {
    await this.#followPolicy().catch((error: unknown) => this.#logStoreFailure(error));
  }

  async #followPolicy(): Promise<void> {
    // A delivery stores its position, and a rescue node writes nothing.
    if (this.#deps.isRescue) return;
    await this.#mutex.run(async () => {
      const { policy } = this.#deps;
      const wanted = this.#wanted();
      // Read with `wanted`, because the policy may change during the waits below.
      const removesRows = policy.hasHadWebhooks() && policy.unreadable() === undefined;
      const outdated = [...this.#running].filter(([key, { version }]) => wanted.get(key)?.version !== version);
      await Promise.all(outdated.map(async ([key, { delivery }]) => await this.#stop(delivery, wanted.has(key))));

      const before = this.#running;
      this.#running = new Map();
      for (const [key, { webhook, version }] of wanted) {
        const kept = before.get(key)?.version === version ? before.get(key) : undefined;
        this.#running.set(key, kept ?? { delivery: new WebhookDelivery(this.#deps, webhook), version });
      }
      await Promise.all(this.#deliveries().map(async (delivery) => await delivery.open()));
      if (removesRows) await this.#removeUnusedRows();
    });
  }

  /** Stores the position, so that a successor with wider filters gets none of the events that this one has passed over. */
  async #stop(delivery: WebhookDelivery, hasSuccessor: boolean): Promise<void> {
    await delivery.stop();
    if (!hasSuccessor) delivery.removeMetrics();
    await delivery.position.save().catch((error: unknown) => this.#logStoreFailure(error));
  }

  async #removeUnusedRows(): Promise<void> {
    const { store, metadata } = this.#deps;
    // The row that such a webhook will continue cannot be told from the others yet.
    if (this.#deliveries().some(({ position }) => position.awaitsUrl)) return;
    const unused = (await store.consumers()).filter((consumer) => !this.#running.has(consumer));
    if (unused.length === 0) return;
    await metadata.transact(metadata.self.node, async ({ events }) => {
      for (const consumer of unused) events.removeConsumer(consumer);
    });
  }

  /** A full or failed disk must not keep the node from serving pulls. */
  #logStoreFailure(error: unknown): void {
    if (error instanceof InvariantError) throw error;
    this.#deps.telemetry.log("warn", "cannot use the event log", { error });
  }
}

function reportOf({ description, sending, fingerprint }: Webhook, delivery: WebhookDeliveryJson): WebhookReport {
  const ofNode = description.source === "configuration" ? fingerprint() : undefined;
  return { webhook: description, delivery, sending, ...defined({ fingerprint: ofNode }) };
}
