/** The `quotas` section: limits on the combined size of the repositories that match a rule. */
import type { Static } from "typebox";
import { repositoryGlobField } from "../../glob/glob.ts";
import { bytesOf, closedObject, sizeField } from "../../yaml/fields.ts";
import type { Rule } from "../rule.ts";
import { parseRule } from "../rule.ts";

export const QUOTA_RULE = closedObject({
  match: repositoryGlobField(),
  size: sizeField({ description: "Manifests and blobs of the rule's repositories, each digest counted once." }),
});

export type QuotaRule = Rule & { readonly limitBytes: number };

const NEARLY_FULL_FRACTION = 0.85;

export function isNearlyFull(usedBytes: number, limitBytes: number): boolean {
  // A quota of zero closes its repositories on purpose.
  return limitBytes > 0 && usedBytes >= NEARLY_FULL_FRACTION * limitBytes;
}

export function parseQuotaRule(rule: Static<typeof QUOTA_RULE>, index: number): QuotaRule {
  return { ...parseRule(rule, index), limitBytes: bytesOf(rule.size) };
}
