/** What `status` and `members` say about nodes that are out of service, and the images that depend on them. */
import type { ClusterJson } from "../../../../shared/api/cluster.ts";
import { describeRefusedPulls } from "../../../../shared/status/refused-pulls.ts";
import { describeTooOld } from "../../../../shared/status/too-old.ts";
import { describeUndialable } from "../../../../shared/status/undialable.ts";
import { safeText } from "../../terminal/table.ts";

type SomeImages = { readonly count: number; readonly images: readonly string[] };

/** Returns an indented line for each image that is named, and one for the rest. */
export function imageLines({ count, images }: SomeImages): string {
  const rest = count > images.length ? [`and ${count - images.length} more`] : [];
  return [...images, ...rest].map((line) => `    ${safeText(line)}\n`).join("");
}

export function memberAlerts({
  node: self,
  members,
  stranded,
  unadmitted = [],
  refusedPulls = [],
}: ClusterJson): string {
  const alerts = members.flatMap(({ node, writeRefusal, drained }) => [
    ...(writeRefusal === undefined ? [] : [`${node} refuses pushes: ${writeRefusal}`]),
    ...(drained === true ? [`${node} is drained; meridian members undrain ${node} sends it traffic again`] : []),
  ]);
  alerts.push(...refusedPulls.map((refused) => `a drain has moved clients, and ${describeRefusedPulls(refused)}`));
  alerts.push(...describeTooOld(members).map(({ what, why, advice }) => `${what}: it ${why}. ${advice}`));
  alerts.push(...unadmitted.map(({ node, reason }) => `${node} is not admitted: ${reason}`));
  alerts.push(...describeUndialable(members).map(({ what, advice }) => `${what}: ${advice}`));
  const text = alerts.map((alert) => `\n! ${safeText(alert)}\n`).join("");
  if (stranded === undefined || stranded.count === 0) return text;
  return `${text}\n! stranded on ${safeText(self)} until it is admitted:\n${imageLines(stranded)}`;
}
