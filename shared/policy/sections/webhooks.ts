/** The `webhooks` section: receivers to which every node posts its events. See docs/reference/events.md. */
import { type Static, Type } from "typebox";
import { EVENT_TYPES } from "../../api/events.ts";
import { WEBHOOK_FORMATS } from "../../api/webhooks.ts";
import { secretNameField } from "../../auth/secret-name.ts";
import { repositoryGlobField } from "../../glob/glob.ts";
import { closedObject, nameField } from "../../yaml/fields.ts";

/** Excludes 400, which many receivers also return for a wrong signature. */
export const REJECT_ON_DEFAULT: readonly number[] = [413, 422];

export const WEBHOOK_URL_RULE = "an http:// or https:// URL without a user name or password";

export function isWebhookUrl(text: string): boolean {
  const url = URL.parse(text);
  return url !== null && /^https?:$/.test(url.protocol) && url.username === "" && url.password === "";
}

/** The keys that say which events a webhook gets. */
export const WEBHOOK_FILTER_KEYS = {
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
};

export const WEBHOOK_RULE = closedObject({
  name: nameField({ description: "Identifies the webhook. Its backlog stays when any other key changes." }),
  // The message does not quote the URL, which may hold a secret.
  url: Type.Optional(
    Type.Refine(
      Type.String({ description: "Where events are posted. Whoever may view the policy can read it." }),
      isWebhookUrl,
      () => `must be ${WEBHOOK_URL_RULE}, which belong in authorizationSecret`,
    ),
  ),
  urlSecret: Type.Optional(secretNameField("The secret with the URL, in place of `url`.")),
  signingSecret: Type.Optional(secretNameField("The secret with the key that signs each delivery.")),
  previousSigningSecret: Type.Optional(secretNameField("The secret with a key that signs too, during a rotation.")),
  authorizationSecret: Type.Optional(
    secretNameField("The secret with the value of the Authorization header, such as `Bearer TOKEN`."),
  ),
  format: Type.Optional(
    Type.Enum(WEBHOOK_FORMATS, { description: "`slack` posts a short message. Default: cloudevents." }),
  ),
  ...WEBHOOK_FILTER_KEYS,
});

export type WebhookRule = Static<typeof WEBHOOK_RULE> & {
  /** Set if only a version of the policy that has lost a conflict has the webhook. Its events wait. */
  readonly isHeld?: true;
};

export function secretsOfWebhook(rule: WebhookRule): readonly string[] {
  const names = [rule.urlSecret, rule.signingSecret, rule.previousSigningSecret, rule.authorizationSecret];
  return [...new Set(names.filter((name) => name !== undefined))];
}

/** Sends nothing to a receiver that the winner has removed, and loses no event of one that a loser has added. */
export function mergeWebhooks(winner: readonly WebhookRule[], losers: readonly WebhookRule[]): readonly WebhookRule[] {
  const byName = new Map(winner.map((rule) => [rule.name, rule]));
  for (const rule of losers) byName.getOrInsert(rule.name, { ...rule, isHeld: true });
  return [...byName.values()];
}
