import type { Policy } from "./policy.ts";
import { secretsOfWebhook } from "./sections/webhooks.ts";

/** `by` tells an operator what needs the secret, such as `upstream hub`. */
export type SecretUse = { readonly secret: string; readonly by: string };

/** Lists every key of the policy that names a secret. `secret list`, `secret rm` and the status go by this. */
export function secretUsesOf({ upstreams, exports, webhooks }: Policy): readonly SecretUse[] {
  return [
    ...upstreams.map(({ credentialsSecret, prefix }) => ({ secret: credentialsSecret, by: `upstream ${prefix}` })),
    ...exports.map(({ credentialsSecret, to }) => ({ secret: credentialsSecret, by: `export to ${to}` })),
    ...webhooks.flatMap((rule) => secretsOfWebhook(rule).map((secret) => ({ secret, by: `webhook ${rule.name}` }))),
  ].flatMap(({ secret, by }) => (secret === undefined ? [] : { secret, by }));
}
