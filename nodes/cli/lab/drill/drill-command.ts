import { appendFile, writeFile } from "node:fs/promises";
import { startControl } from "../../../../cluster-sim/lab/control.ts";
import { htmlReport } from "../../../../cluster-sim/lab/drill/html-report.ts";
import {
  CLIENT_COLUMNS,
  clientHeadlines,
  clientRows,
  type DrillResult,
  FAILURE_COLUMNS,
  failureRows,
  headlines,
  REGION_COLUMNS,
  RULE_COLUMNS,
  regionRows,
  ruleRows,
  verdictWarningsOf,
  warningsOf,
} from "../../../../cluster-sim/lab/drill/result.ts";
import { startLab } from "../../../../cluster-sim/lab/lab.ts";
import { Load } from "../../../../cluster-sim/lab/load.ts";
import type { NamedNode } from "../../../../cluster-sim/lab/topology.ts";
import { formatDuration } from "../../../../shared/format.ts";
import { imageLines } from "../../commands/alerts-text.ts";
import type { OutputOptions } from "../../options.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { withFileFailure } from "../../terminal/file-failure.ts";
import { note, printResult, warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { alignRight, type Column, formatLines, formatTable, safeText } from "../../terminal/table.ts";
import { LabAccess } from "../lab-access.ts";
import { findLab, LabControl } from "../lab-control.ts";
import { createLoadClient } from "../load-client.ts";
import { readDrill } from "./read-drill.ts";
import { runDrill } from "./run-drill.ts";

const LOST_LISTED_MAX = 20;

export type DrillOptions = OutputOptions & { readonly report?: string; readonly fresh?: true };

/** @throws {CliError} when an expectation is not met. */
export async function drillCommand(file: string, options: DrillOptions, session: Session): Promise<void> {
  const { format, quiet, report } = options;
  const running = options.fresh === true ? undefined : await findLab(session);
  const drill = await readDrill(file, running?.nodes);
  // Check now that the report can be written, and not after the drill has run.
  if (report !== undefined) await withFileFailure(report, appendFile(report, ""));

  await using cleanup = new AsyncDisposableStack();
  const isReused = running !== undefined && namesOf(running.nodes) === namesOf(drill.nodes);
  note(
    session,
    quiet,
    `${isReused ? "using the running lab" : "starting a lab for this drill"}: ${namesOf(drill.nodes)}`,
  );
  const lab = isReused ? running : await startOwnLab(drill.regions, cleanup, session);
  const access = new LabAccess((await lab.status(session.signal)).dataDirectory);
  const result = await runDrill(
    drill,
    { lab, client: createLoadClient(access), signal: session.signal },
    ({ atMs, text, isMet }) => {
      note(session, quiet, `${formatDuration(atMs).padStart(7)}  ${isMet ? " " : "✗"} ${text}`);
    },
  );

  note(session, quiet, summaryOf(result));
  for (const warning of warningsOf(result)) warn(session, warning);
  await printResult(session, format, { value: result, text: result.passed ? `${safeText(drill.name)}: passed\n` : "" });
  for (const warning of verdictWarningsOf(result)) warn(session, warning);
  if (report !== undefined) await withFileFailure(report, writeFile(report, htmlReport(result)));
  if (result.passed) return;
  throw new CliError({
    exitCode: EXIT.failed,
    what: `${drill.name}: ${result.steps.flatMap(({ text, isMet }) => (isMet ? [] : [text])).join("; ")}`,
    where: file,
    hint: `${report ?? "--report FILE.html"} shows every failed request and lost image`,
  });
}

/** The lab takes free ports and no state file, so it can run beside the user's own. */
async function startOwnLab(
  regions: readonly string[],
  cleanup: AsyncDisposableStack,
  session: Session,
): Promise<LabControl> {
  const lab = await startLab({ regions });
  cleanup.defer(async () => await lab.stop());
  const load = new Load(lab, createLoadClient());
  cleanup.defer(async () => await load.stop());
  const control = await startControl(lab.ports.control, { lab, load, onDown: () => undefined });
  cleanup.defer(control.close);
  return new LabControl({ pid: process.pid, control: control.address, nodes: lab.nodes }, session);
}

function summaryOf(result: DrillResult): string {
  const tables = [
    tableOf(REGION_COLUMNS, regionRows(result)),
    tableOf(CLIENT_COLUMNS, clientRows(result)),
    tableOf(FAILURE_COLUMNS, failureRows(result)),
    tableOf(RULE_COLUMNS, ruleRows(result)),
  ];
  const totals = [...headlines(result), ...result.clients.flatMap(clientHeadlines)];
  const width = Math.max(...totals.map(([label]) => label.length)) + 2;
  const figures = totals.flatMap(([label, value, notes]) =>
    [label.padEnd(width) + value].concat(notes.map((one) => `    ${one}`)),
  );
  const lost = imageLines({
    count: result.lost.length,
    images: result.lost.slice(0, LOST_LISTED_MAX).map(({ image }) => image),
  });
  return `\n${tables.join("")}${formatLines(figures)}${lost === "" ? "" : `Lost:\n${lost}`}`;
}

function tableOf(names: readonly string[], rows: readonly (readonly string[])[]): string {
  return rows.length === 0 ? "" : `${formatTable(columnsOf(names), rows)}\n`;
}

function columnsOf(names: readonly string[]): readonly Column[] {
  return names.map((name, index) =>
    index === 0 || ["Served by", "Cause", "Not counted"].includes(name)
      ? name.toUpperCase()
      : alignRight(name.toUpperCase()),
  );
}

function namesOf(nodes: readonly NamedNode[]): string {
  return nodes
    .map(({ name }) => name)
    .toSorted()
    .join(", ");
}
