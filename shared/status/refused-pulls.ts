import type { RefusedPullsJson } from "../api/copies.ts";

export function describeRefusedPulls({ match, regions, count, repositories }: RefusedPullsJson): string {
  const rest = count > repositories.length ? ` and ${count - repositories.length} more` : "";
  return `pulls of ${match} get 403 in ${regions.join(", ")}: ${repositories.join(", ")}${rest}`;
}
