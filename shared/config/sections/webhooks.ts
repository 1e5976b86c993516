import { type Static, Type } from "typebox";

import { EVENT_TYPES } from "../../api/events.ts";
import { repositoryGlobField } from "../../glob/glob.ts";
import { closedObject } from "../../yaml/fields.ts";
import { section } from "../section.ts";

/** Excludes 400, which many receivers also return for a wrong signature. */
export const REJECT_ON_DEFAULT: readonly number[] = [413, 422];

function isEndpoint(text: string): boolean {
  const url = URL.parse(text);
  return url !== null && /^https?:$/.test(url.protocol) && url.username === "" && url.password === "";
}

const WebhookSchema = closedObject({
  // The message does not quote the URL, which may hold a secret.
  url: Type.Refine(
    Type.String({ description: "Where events are posted." }),
    isEndpoint,
    () => "must be an http:// or https:// URL without a user name or password, which belong in authorizationFile",
  ),
  secretFile: Type.Optional(Type.String({ description: "File with the key that signs each delivery." })),
  previousSecretFile: Type.Optional(Type.String({ description: "File with a key that signs too, during a rotation." })),
  authorizationFile: Type.Optional(
    Type.String({ description: "File with the value of the Authorization header, such as `Bearer TOKEN`." }),
  ),
  events: Type.Optional(
    Type.Array(Type.Enum(EVENT_TYPES), { minItems: 1, description: "Types of events to send; all by default." }),
  ),
  match: Type.Optional(repositoryGlobField()),
  rejectOn: Type.Optional(
    Type.Array(Type.Integer({ minimum: 400, maximum: 499 }), {
      default: REJECT_ON_DEFAULT,
      description: "Statuses from 400 to 499 that skip an event, so that the next is sent.",
    }),
  ),
});
export type WebhookConfig = Static<typeof WebhookSchema>;

export const WEBHOOKS = section({
  keys: {
    webhooks: Type.Optional(
      Type.Array(WebhookSchema, { default: [], description: "Endpoints that get the events of this node." }),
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
