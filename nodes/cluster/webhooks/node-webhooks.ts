import {
  describeNodeWebhook,
  sendingOfNodeWebhook,
  type WebhookConfig,
} from "../../../shared/config/superseded/webhooks.ts";
import type { ReadWebhookFiles } from "../../ports/webhooks.ts";
import { fingerprintOfUrl, type Webhook } from "./webhook.ts";

/** Gives the entries of the node's key `webhooks` the shape of the policy's. */
export function nodeWebhooksOf(configured: readonly WebhookConfig[], readFiles?: ReadWebhookFiles): readonly Webhook[] {
  return configured.map((config, index) => ({
    description: describeNodeWebhook(config, index),
    consumer: fingerprintOfUrl(config.url),
    sending: sendingOfNodeWebhook(config),
    start: undefined,
    fingerprint: () => fingerprintOfUrl(config.url),
    target: async () => ({ url: config.url, signingKeys: [], authorization: undefined, ...(await readFiles?.(index)) }),
  }));
}
