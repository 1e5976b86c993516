/** The node's key `webhooks`, which works until the policy has had a section of that name. */
import { type Static, Type } from "typebox";

import { EVENT_TYPES } from "../../api/events.ts";
import type { WebhookDescription, WebhookSending } from "../../api/webhooks.ts";
import { isWithin } from "../../auth/permissions.ts";
import { defined } from "../../defined.ts";
import { asSet, isSameJson } from "../../encoding/same-json.ts";
import {
  isWebhookUrl,
  REJECT_ON_DEFAULT,
  WEBHOOK_FILTER_KEYS,
  WEBHOOK_URL_RULE,
} from "../../policy/sections/webhooks.ts";
import { closedObject } from "../../yaml/fields.ts";
import { section } from "../section.ts";

/** The feature of a member that has the key. Others know by it, even while that member is down, that it has none. */
export const NODE_WEBHOOKS_FEATURE = "node-webhooks";

const WebhookSchema = closedObject({
  // The message does not quote the URL, which may hold a secret.
  url: Type.Refine(
    Type.String({ description: "Where events are posted." }),
    isWebhookUrl,
    () => `must be ${WEBHOOK_URL_RULE}, which belong in authorizationFile`,
  ),
  secretFile: Type.Optional(Type.String({ description: "File with the key that signs each delivery." })),
  previousSecretFile: Type.Optional(Type.String({ description: "File with a key that signs too, during a rotation." })),
  authorizationFile: Type.Optional(
    Type.String({ description: "File with the value of the Authorization header, such as `Bearer TOKEN`." }),
  ),
  ...WEBHOOK_FILTER_KEYS,
});
export type WebhookConfig = Static<typeof WebhookSchema>;

export const WEBHOOKS = section({
  keys: {
    webhooks: Type.Optional(
      Type.Array(WebhookSchema, {
        default: [],
        description: "Superseded by the policy's `webhooks`, and ignored once the policy has had that section.",
      }),
    ),
  },
  read: ({ webhooks = [] }, report) => {
    for (const [index, { url }] of webhooks.entries()) {
      if (webhooks.findIndex((other) => other.url === url) === index) continue;
      report({ path: ["webhooks", index, "url"], message: 'is listed twice; one entry can match "{a,b}/**"' });
    }
    return { webhooks };
  },
});

/** Names the webhook by its number and origin, because the rest of its URL may be secret. */
export function describeNodeWebhook({ url, events, match }: WebhookConfig, index: number): WebhookDescription {
  const { origin } = new URL(url);
  const name = `${index + 1} (${origin})`;
  return { name, source: "configuration", origin, format: "cloudevents", ...defined({ events, match }) };
}

export function sendingOfNodeWebhook(config: WebhookConfig): WebhookSending {
  return {
    ...defined({ rejectOn: config.rejectOn }),
    signs: config.secretFile !== undefined,
    signsWithPrevious: config.previousSecretFile !== undefined,
    authorizes: config.authorizationFile !== undefined,
  };
}

type WebhookSettings = Pick<WebhookDescription, "events" | "match" | "format"> & WebhookSending;

/** Names the keys of a node's webhook `old` whose effect `next` lacks. More events or credentials drop nothing. */
export function webhookKeysDropped(old: WebhookSettings, next: WebhookSettings): readonly string[] {
  const isKept = {
    events: new Set(old.events ?? EVENT_TYPES).isSubsetOf(new Set(next.events ?? EVENT_TYPES)),
    match: isWithin(old.match ?? "**", next.match ?? "**") && !(getsRegionEvents(old) && hidesRegionEvents(next)),
    format: old.format === next.format,
    // One more status skips events, and with one fewer an event can hold up all that follow it.
    rejectOn: isSameJson(asSet(old.rejectOn ?? REJECT_ON_DEFAULT), asSet(next.rejectOn ?? REJECT_ON_DEFAULT)),
    secretFile: !old.signs || next.signs,
    previousSecretFile: !old.signsWithPrevious || next.signsWithPrevious,
    authorizationFile: !old.authorizes || next.authorizes,
  };
  return Object.entries(isKept).flatMap(([key, kept]) => (kept ? [] : key));
}

function getsRegionEvents(webhook: WebhookSettings): boolean {
  return !hidesRegionEvents(webhook) && (webhook.events ?? EVENT_TYPES).some((type) => type.startsWith("region."));
}

/** These events have no repository, so a webhook with `match` gets them only if it lists them. */
function hidesRegionEvents({ events, match }: WebhookSettings): boolean {
  return match !== undefined && events === undefined;
}
