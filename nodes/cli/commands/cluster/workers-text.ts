/** The table of background workers in `status --verbose`. */
import type { ClusterJson } from "../../../../shared/api/cluster.ts";
import { lastErrorOf } from "../../../../shared/status/node-alerts.ts";
import { type Column, formatTable, safeText } from "../../terminal/table.ts";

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
  const rows = workers.map((one) => [
    one.name,
    one.state,
    String(one.backlog),
    one.lastError?.at ?? "",
    lastErrorOf(one) ?? "",
  ]);
  return `\n${formatTable(COLUMNS, rows)}`;
}
