import { CLUSTER_API, type LagJson } from "../../../../shared/api/cluster.ts";
import { formatDuration, formatSize } from "../../../../shared/format.ts";

import { type CliCommand, type ServerOptions, serverCommand } from "../../options.ts";
import { printCall } from "../../remote/find-server.ts";
import type { Session } from "../../terminal/session.ts";
import { formatTable } from "../../terminal/table.ts";

export function define(program: CliCommand, session: Session): void {
  serverCommand(program, "lag")
    .description(
      "Show how far each node (column) is behind the others (rows): age and number of changes it lacks, plus bytes of layers still to copy.",
    )
    .examples([["meridian lag", "✗ where one cannot reach the other"]])
    .action(async (options: ServerOptions) => {
      await printCall(session, options, [CLUSTER_API.lag, {}], lagText);
    });
}

type LagEntry = LagJson["entries"][number];

export function lagText({ entries }: LagJson): string {
  const nodes = [...new Set(entries.flatMap(({ source, target }) => [target, source]))];
  if (nodes.length === 0) return "this is the only node, so nothing lags\n";
  const columns = ["from\\to", ...nodes];
  const rows = nodes.map((source) => [
    source,
    ...nodes.map((target) => cellOf(entries.find((entry) => entry.source === source && entry.target === target))),
  ]);
  return `${formatTable(columns, rows)}${entries.some(isUnknown) ? "?: this node did not answer\n" : ""}`;
}

/** Whether the target node did not respond. */
function isUnknown({ pendingOps, lagMs }: LagEntry): boolean {
  return pendingOps === undefined || lagMs === undefined;
}

function cellOf(entry: LagEntry | undefined): string {
  if (entry === undefined) return "-";
  if (isUnknown(entry)) return "?";
  const { reachable, pendingOps = 0, lagMs = 0, pendingBytes = 0 } = entry;
  const changes = pendingOps === 0 && lagMs === 0 ? "0s" : `${formatDuration(lagMs)}/${pendingOps}`;
  const behind = pendingBytes === 0 ? changes : `${changes} +${formatSize(pendingBytes)}`;
  if (reachable !== false) return behind;
  // The target does not know what a source that it cannot reach has written.
  return behind === "0s" ? "✗" : `✗ ${behind}`;
}
