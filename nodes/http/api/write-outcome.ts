/** What the response to a write says beside its result: its warnings, and the members that lack the change. */
import { Type } from "typebox";
import type { AccessOutcomeJson } from "../../../shared/api/access-outcome.ts";
import type { JsonEndpoint } from "../../../shared/api/endpoint.ts";
import { isJsonArray, isJsonObject } from "../../../shared/encoding/json.ts";
import { unconfirmedWarnings } from "../../../shared/status/unconfirmed-text.ts";

/**
 * Fills the field `unconfirmed`, if the endpoint's response has it. If that has `warnings` too, one is added, even for a
 * caller who may not learn the members' names.
 */
export function withUnconfirmed<Result>(
  { response }: JsonEndpoint,
  result: Result,
  members: readonly string[],
  mayObserve: boolean,
): Result {
  const hasField = (name: string): boolean => Type.IsObject(response) && name in response.properties;
  if (members.length === 0 || !hasField("unconfirmed") || !isJsonObject(result)) return result;
  const earlier = isJsonArray(result["warnings"]) ? result["warnings"] : [];
  const warnings = [...earlier, ...unconfirmedWarnings(visibleMembers(members, mayObserve))];
  return { ...result, ...(mayObserve && { unconfirmed: members }), ...(hasField("warnings") && { warnings }) };
}

/** A caller who may not see the cluster's status learns no member's name. */
function visibleMembers(members: readonly string[], mayObserve: boolean): readonly string[] {
  return mayObserve || members.length === 0 ? members : ["a part of the cluster"];
}

export function warningsJson(warnings: readonly string[]): AccessOutcomeJson {
  return warnings.length === 0 ? {} : { warnings: [...warnings] };
}
