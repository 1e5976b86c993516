/** What `status` says about the background work of the node that it has asked. */
import type { ClusterJson } from "../../../../shared/api/cluster.ts";
import type { WorkerJson } from "../../../../shared/api/workers.ts";
import { type Column, formatTable, safeText } from "../../terminal/table.ts";

/** Fewer failures in a row are left to the retries. */
const ALERT_FAILURES_MIN = 3;
const COLUMNS: readonly Column[] = [
  { title: "WORKER" },
  { title: "STATE" },
  { title: "BACKLOG", align: "right" },
  { title: "FAILED AT" },
  { title: "LAST ERROR" },
];

export function workersTable({ node, workers }: ClusterJson): string {
  if (workers === undefined) return `\n${safeText(node)} runs a release that does not report its workers\n`;
  if (workers.length === 0) return `\n${safeText(node)} runs no workers\n`;
  const rows = workers.map((one) => [one.name, one.state, String(one.backlog), one.lastError?.at ?? "", errorOf(one)]);
  return `\n${formatTable(COLUMNS, rows)}`;
}

/** Leaves out webhooks whose endpoint fails, which have an alert of their own. */
export function workerAlerts({ workers = [], webhooks = [] }: ClusterJson): readonly string[] {
  const reported = new Set(webhooks.flatMap(({ failures }, index) => (failures > 0 ? `webhook-${index + 1}` : [])));
  return workers
    .filter(({ name, failures }) => failures >= ALERT_FAILURES_MIN && !reported.has(name))
    .map((one) => `\n! worker ${safeText(one.name)} has failed ${one.failures} times in a row: ${errorOf(one)}\n`);
}

function errorOf({ lastError }: WorkerJson): string {
  return lastError === undefined ? "" : safeText(lastError.message ?? "(shown to administrators)");
}
