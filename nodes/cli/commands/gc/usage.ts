import { USAGE_API, type UsageJson } from "../../../../shared/api/usage.ts";
import { formatAge, formatSize } from "../../../../shared/format.ts";
import {
  describeLeftovers,
  STORED_COLUMNS,
  STORED_LEGEND,
  untaggedShare,
} from "../../../../shared/status/usage-text.ts";
import type { CliCommand, ServerOptions } from "../../options.ts";
import { printCall } from "../../remote/find-server.ts";
import type { Session } from "../../terminal/session.ts";
import { alignRight, formatLines, formatTable } from "../../terminal/table.ts";
import { apiCommand } from "../accounts/api-command.ts";

const NODE_COLUMNS = ["NODE", ...STORED_COLUMNS.map(({ label }) => alignRight(label.toUpperCase())), "COUNTED"];
const REPOSITORY_COLUMNS = ["LARGEST REPOSITORIES", ...["SIZE", "UNTAGGED", "SHARE"].map(alignRight), "COUNTED"];

export function define(program: CliCommand, session: Session): void {
  apiCommand(program, "usage", "Show each node's stored bytes by kind, and the largest repositories that you may pull.")
    .examples([
      ["meridian usage", "what fills the disks"],
      ["meridian usage --format json", "exact bytes and times"],
    ])
    .action(async (options: ServerOptions) => {
      await printCall(
        session,
        options,
        [USAGE_API.get, {}],
        (usage) => `${nodesText(usage)}\n${repositoriesText(usage)}`,
      );
    });
}

function nodesText({ nodes }: UsageJson): string {
  const rows = nodes.map(({ node, stored }) => [
    node,
    ...STORED_COLUMNS.map(({ key }) => (stored === undefined ? "" : formatSize(stored[key]))),
    stored === undefined ? "" : ageOf(stored),
  ]);
  const notes = [STORED_LEGEND];
  for (const { node, stored, note } of nodes) {
    if (stored?.bucketBytes !== undefined) {
      notes.push(`${node}: ${formatSize(stored.bucketBytes)} of the total is in S3`);
    }
    if (note !== undefined) notes.push(`! ${node}: ${note}`);
  }
  notes.push(...describeLeftovers(nodes).map((line) => `! ${line}`));
  return `${formatTable(NODE_COLUMNS, rows)}\n${formatLines(notes)}`;
}

function repositoriesText({ repositories, isCounting }: UsageJson): string {
  const rows = repositories.map((one) => [
    one.name,
    formatSize(one.sizeBytes),
    formatSize(one.untaggedBytes),
    untaggedShare(one),
    ageOf(one),
  ]);
  const counting = "! not all repositories are counted yet; ask again soon\n";
  if (rows.length === 0) return isCounting ? counting : "there is no repository that you may pull\n";
  return formatTable(REPOSITORY_COLUMNS, rows) + (isCounting ? counting : "");
}

function ageOf({ at }: { readonly at: string }): string {
  return formatAge(Math.max(0, Date.now() - Date.parse(at)));
}
