/** Finds the webhooks of a snapshot that a later one has removed, changed or paused. */
import type { Revocation } from "../../../shared/auth/revocations.ts";
import { hasLiveVersion } from "../../../shared/crdt/document.ts";
import type { VersionVector } from "../../../shared/crdt/version-vector.ts";
import { isSameJson } from "../../../shared/encoding/same-json.ts";
import { HELD_WEBHOOKS, HELD_WEBHOOKS_NAME, heldWebhooksOf } from "../../../shared/policy/held-webhooks.ts";
import { POLICY_SCHEMA } from "../../../shared/policy/policy.ts";
import type { WebhookRule } from "../../../shared/policy/sections/webhooks.ts";
import { POLICY, POLICY_NAME, policyVersionsOf } from "../../../shared/policy/stored-policy.ts";
import { webhookStartsOf } from "../../../shared/policy/webhook-starts.ts";
import { readYaml } from "../../../shared/yaml/read-yaml.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";

/** `own` are the ops of the earlier snapshot. */
export async function webhookRevocations(
  earlier: MetadataReader,
  later: MetadataReader,
  own: VersionVector,
): Promise<readonly Revocation[]> {
  const after = await webhooksOf(later);
  if (!after.hasHadSection || after.dots.every((dot) => own.includes(dot))) return [];
  const before = await webhooksOf(earlier);
  if (!before.hasHadSection) return [{ kind: "node-webhooks", name: "webhooks" }];
  const kept = after.sending();
  return before
    .sending()
    .filter((rule) => !kept.some((other) => isSameJson(rule, other)))
    .map(({ name }) => ({ kind: "webhook", name }));
}

async function webhooksOf(snapshot: MetadataReader) {
  const versions = policyVersionsOf(await snapshot.document(POLICY, POLICY_NAME));
  const holds = await snapshot.document(HELD_WEBHOOKS, HELD_WEBHOOKS_NAME);
  return {
    hasHadSection: webhookStartsOf(versions) !== undefined || hasLiveVersion(holds),
    dots: [...versions, ...holds.versions].map(({ dot }) => dot),
    /** Only the winner of a conflict sends. A version that cannot be read keeps no webhook. */
    sending: (): readonly WebhookRule[] => {
      const read = versions[0] && readYaml(versions[0].text, POLICY_SCHEMA);
      const held = heldWebhooksOf(holds);
      return read?.kind === "valid" ? (read.value.webhooks ?? []).filter(({ name }) => !held.includes(name)) : [];
    },
  };
}
