import type { PolicyWarningJson } from "../api/policies.ts";
import { formatDuration } from "../format.ts";
import { RESPONSE_DEADLINE_MS } from "../limits.ts";
import type { Policy } from "./policy.ts";
import { formatRule, ruleJson } from "./rule.ts";

/** Warns of write concerns that may delay a response beyond its deadline. */
export function timeoutWarnings({ replication }: Policy): PolicyWarningJson[] {
  return replication.flatMap((rule) => {
    const { regions, timeoutMs } = rule.writeConcern;
    if (regions === 1 || timeoutMs <= RESPONSE_DEADLINE_MS) return [];
    const message = `replication ${formatRule(ruleJson(rule))} lets a push wait ${formatDuration(timeoutMs)} for its write concern, but current Docker and containerd give up after 30s; use ${formatDuration(RESPONSE_DEADLINE_MS)} or less`;
    return [{ section: "replication", message }];
  });
}
