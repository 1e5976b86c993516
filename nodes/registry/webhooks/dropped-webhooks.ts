import { NODE_WEBHOOKS_FEATURE } from "../../../shared/config/superseded/webhooks.ts";
import type { Policy, PolicyView } from "../../../shared/policy/policy.ts";
import type { SecretValues } from "../../cluster/secrets/registry-login.ts";
import { policyWebhook } from "../../cluster/webhooks/webhook.ts";
import { gatherWebhookReports, type ListWebhooksDeps } from "./list-webhooks.ts";

type DroppedWebhooksDeps = ListWebhooksDeps & {
  readonly policy: Pick<PolicyView, "hasHadWebhooks">;
  readonly secrets: SecretValues;
};

/**
 * Describes the webhooks of the members' configuration that `draft` would end, because it has the first `webhooks`
 * section and none with their URL. A member that has the key and does not answer may lose any.
 */
export async function findDroppedWebhooks(deps: DroppedWebhooksDeps, draft: Policy): Promise<readonly string[]> {
  const { policy, secrets, membership } = deps;
  if (draft.document.webhooks === undefined || policy.hasHadWebhooks()) return [];
  const kept = new Set(draft.webhooks.map((rule) => policyWebhook(secrets, rule).fingerprint()));
  const { reports, unanswered } = await gatherWebhookReports(deps);

  const dropped = reports.filter(({ fingerprint }) => fingerprint !== undefined && !kept.has(fingerprint));
  const without = membership.members().filter(({ features }) => !features.includes(NODE_WEBHOOKS_FEATURE));
  const unknown = unanswered.filter(({ node }) => !without.some((member) => member.node === node));
  const unlessSet = kept.has(undefined) ? ", unless a urlSecret that is not set yet will have its URL" : "";
  return [
    ...[...Map.groupBy(dropped, ({ webhook }) => webhook.name)].map(
      ([name, at]) => `webhook ${name} of ${at.map(({ node }) => node).join(", ")}${unlessSet}`,
    ),
    ...unknown.map(({ node }) => `any webhook of ${node}, which does not answer`),
  ];
}
