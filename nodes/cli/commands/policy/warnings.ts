import type { PolicyPlanJson } from "../../../../shared/api/policies.ts";
import { safeText } from "../../terminal/table.ts";

/** Returns a paragraph that lists the plan's warnings, or an empty list if there are none. */
export function warningsText({ warnings = [] }: Pick<PolicyPlanJson, "warnings">): readonly string[] {
  return warnings.length === 0 ? [] : [warnings.map(({ message }) => `! warning: ${safeText(message)}\n`).join("")];
}
