import { GATE_OUTCOMES, type GatePlanJson } from "../../../../shared/api/policies.ts";
import { pluralize } from "../../../../shared/format.ts";
import { safeText } from "../../terminal/table.ts";

const LINES_MAX = 20;
const HEADINGS = { blocked: "would newly block", warned: "would warn of", undecided: "cannot judge" };

export function gateText(plan: GatePlanJson): string {
  const all = pluralize(plan.examined, "image");
  const lines = plan.blocked === 0 ? [`security would newly block none of ${all}`] : [];
  for (const outcome of GATE_OUTCOMES.filter((one) => plan[one] > 0)) {
    lines.push(`! security ${HEADINGS[outcome]} ${plan[outcome]} of ${all}:`);
    const listed = plan.images.filter((image) => image.outcome === outcome).slice(0, LINES_MAX);
    for (const { name, digest, tags, reason } of listed) {
      lines.push(`  ${name}${tags.length === 0 ? `@${digest}` : `:${tags.join(", ")}`}  ${reason}`);
    }
    if (plan[outcome] > LINES_MAX) {
      lines.push(`  and ${plan[outcome] - LINES_MAX} more; --format json lists up to 1,000`);
    }
  }
  if (plan.stillBlocked > 0) lines.push(`security would go on blocking ${pluralize(plan.stillBlocked, "image")}`);
  return lines.map((line) => `${safeText(line)}\n`).join("");
}
