import { Argument } from "commander";
import { EDGES_API, type EdgeJson, type EdgesJson } from "../../../../shared/api/edges.ts";
import { formatSize, pluralize } from "../../../../shared/format.ts";
import { deltaMissesText } from "../../../../shared/status/delta-text.ts";
import { edgeLabel, tooOldToBlockText } from "../../../../shared/status/edges.ts";
import type { CliCommand, ServerOptions } from "../../options.ts";
import { printCall } from "../../remote/find-server.ts";
import { usageError } from "../../terminal/cli-error.ts";
import { manualPath } from "../../terminal/manual.ts";
import { note } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { alignRight, formatTable, safeText } from "../../terminal/table.ts";
import { apiCommand } from "../accounts/api-command.ts";

const COLUMNS = [
  "EDGE",
  "MATCH",
  "STATE",
  ...["IMAGES", "BEHIND", "FREE"].map(alignRight),
  "LAST CONTACT",
  "ROBOT",
  "VERSION",
];

export function define(program: CliCommand, session: Session): void {
  apiCommand(program, "edges", "List the edges that report to this hub. `rm NAME` removes one from the list.")
    .addArgument(new Argument("[action]", "what to do").choices(["rm"]))
    .argument("[name]", "the edge's name or ID")
    .examples([
      ["meridian edges", "each site's state, free disk and last contact"],
      ["meridian edges rm shop-17", "when the site has closed: nothing waits for it any more"],
    ])
    .action(async (action: "rm" | undefined, name: string | undefined, options: ServerOptions) => {
      if (action === undefined) await printCall(session, options, [EDGES_API.list, {}], edgesText);
      else await remove(name ?? "", options, session);
    });
}

async function remove(edge: string, options: ServerOptions, session: Session): Promise<void> {
  if (edge === "") throw usageError("rm needs the name of an edge", "meridian edges lists them");
  const call = [EDGES_API.remove, { params: { edge } }] as const;
  const { removed } = await printCall(session, options, call, (value) => `removed ${safeText(value.removed.name)}\n`);
  const mayRun = !["silent", "stopped"].includes(edgeLabel(removed));
  if (mayRun) note(session, options.quiet, "if it still runs, its next report lists it again");
}

function edgesText({ edges, unanswered, tooOldToBlock = [] }: EdgesJson): string {
  const table =
    edges.length === 0
      ? `no edge has reported; ${manualPath("docs/edges.md")} shows how to add one\n`
      : edgesTable(edges);
  const alerts = [
    ...(unanswered.length === 0 ? [] : [`${unanswered.join(", ")} did not answer, and may have newer reports`]),
    ...[tooOldToBlockText(tooOldToBlock) ?? []].flat(),
    ...edges.flatMap(({ name, problem }) => (problem === undefined ? [] : [`${name}: ${problem}`])),
  ];
  const misses = edges.flatMap(({ name, deltas }) => {
    const text = deltaMissesText(deltas);
    return text === undefined ? [] : [`${name}: ${text}`];
  });
  const blocks = edges.flatMap(({ name, blocked = 0 }) =>
    blocked === 0 ? [] : [`${name}: refuses ${pluralize(blocked, "manifest")} that the hub blocks`],
  );
  const lines = [...blocks, ...misses, ...alerts.map((alert) => `! ${alert}`)];
  return table + (lines.length === 0 ? "" : `\n${lines.map((line) => `${safeText(line)}\n`).join("")}`);
}

function edgesTable(edges: readonly EdgeJson[]): string {
  if (edges.every(({ savedBytes }) => savedBytes === undefined)) return formatTable(COLUMNS, edges.map(rowOf));
  const rows = edges.map((edge) => [...rowOf(edge), edge.savedBytes === undefined ? "" : formatSize(edge.savedBytes)]);
  return formatTable([...COLUMNS, alignRight("SAVED")], rows);
}

function rowOf(edge: EdgeJson): readonly string[] {
  const { name, match, tags, images, behind, freeBytes, lastContact, robot = "", version } = edge;
  const followed = tags === undefined ? match : `${match}:${tags}`;
  const free = freeBytes === undefined ? "" : formatSize(freeBytes);
  return [name, followed, edgeLabel(edge), images, behind, free, lastContact, robot, version].map(String);
}
