import type { WebhookReport } from "../../../shared/api/webhooks.ts";
import { NODE_WEBHOOKS_FEATURE, webhookKeysDropped } from "../../../shared/config/superseded/webhooks.ts";
import type { Policy, PolicyView } from "../../../shared/policy/policy.ts";
import type { SecretValues } from "../../cluster/secrets/registry-login.ts";
import { policyWebhook, type Webhook } from "../../cluster/webhooks/webhook.ts";
import { gatherWebhookReports, type ListWebhooksDeps } from "./list-webhooks.ts";

type DroppedWebhooksDeps = ListWebhooksDeps & {
  readonly policy: Pick<PolicyView, "hasHadWebhooks">;
  readonly secrets: SecretValues;
};

/**
 * Describes what `draft` would end of the webhooks of the members' configuration, because it has the first `webhooks`
 * section. A member that has the key and does not answer may lose any.
 */
export async function findDroppedWebhooks(deps: DroppedWebhooksDeps, draft: Policy): Promise<readonly string[]> {
  const { policy, secrets, membership } = deps;
  if (draft.document.webhooks === undefined || policy.hasHadWebhooks()) return [];
  const successors = draft.webhooks.map((rule) => policyWebhook(secrets, rule));
  const { reports, unanswered } = await gatherWebhookReports(deps);

  const losses = reports.flatMap((report) => {
    const loss = lossOf(report, successors);
    return loss === undefined ? [] : { ...loss, node: report.node };
  });
  const without = membership.members().filter(({ features }) => !features.includes(NODE_WEBHOOKS_FEATURE));
  const unknown = unanswered.filter(({ node }) => !without.some((member) => member.node === node));
  return [
    ...[...Map.groupBy(losses, ({ what }) => what)].map(
      ([what, at]) => `${what} of ${at.map(({ node }) => node).join(", ")}${at[0]?.unless ?? ""}`,
    ),
    ...unknown.map(({ node }) => `any webhook of ${node}, which does not answer`),
  ];
}

/** Of several successors with the webhook's URL, the one that keeps most counts. */
function lossOf(
  { webhook, sending, fingerprint }: WebhookReport,
  successors: readonly Webhook[],
): { readonly what: string; readonly unless?: string } | undefined {
  if (fingerprint === undefined) return undefined;
  const [keys] = successors
    .filter((next) => next.fingerprint() === fingerprint)
    .map((next) => webhookKeysDropped({ ...webhook, ...sending }, { ...next.description, ...next.sending }))
    .toSorted((left, right) => left.length - right.length);
  const what = `webhook ${webhook.name}`;
  if (keys !== undefined) return keys.length === 0 ? undefined : { what: `the ${keys.join(", ")} of ${what}` };
  const awaitsUrl = successors.some((next) => next.fingerprint() === undefined);
  return awaitsUrl ? { what, unless: ", unless a urlSecret that is not set yet will have its URL" } : { what };
}
