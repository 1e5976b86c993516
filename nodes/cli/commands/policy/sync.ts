import { SYNC_API, type SyncJson, type SyncRuleJson } from "../../../../shared/api/sync.ts";
import { subjectOf } from "../../../../shared/status/sync-problems.ts";
import { type CliCommand, httpCommand, type ServerOptions, serverCommand, withNodeOptions } from "../../options.ts";
import { findServer, printCall } from "../../remote/find-server.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { manualPath } from "../../terminal/manual.ts";
import { printResult } from "../../terminal/output.ts";
import { createCountLine } from "../../terminal/progress.ts";
import type { Session } from "../../terminal/session.ts";
import { alignRight, formatTable, safeText } from "../../terminal/table.ts";

const COLUMNS = [
  "RULE",
  "MATCH",
  "REGISTRY",
  "STATE",
  ...["BEHIND", "COPIED", "PRUNED"].map(alignRight),
  "CHECKED",
  "NODES",
];

export function define(program: CliCommand, session: Session): void {
  const sync = program
    .command("sync")
    .description("Inspect and run the rules that follow other registries, or export to them.")
    .examples([["meridian sync status", "what is behind, since when and why"]]);

  serverCommand(sync, "status")
    .description("Show for each rule what is still to be copied, since when and why.")
    .examples([["meridian sync status --format json", "for a script"]])
    .action(async (options: ServerOptions) => {
      await printCall(session, options, [SYNC_API.status, {}], syncText);
    });

  withNodeOptions(httpCommand(sync, "run"))
    .description("Compare and copy everything that the rules match now, on one node, and wait for the end.")
    .examples([["meridian sync run", "exit code 6 when a rule fails or is still behind"]])
    .action(async (options: ServerOptions) => {
      const client = await findServer(options, session);
      const progress = createCountLine(session, options.quiet);
      const value = await client.request(SYNC_API.run, { progress }, session.signal);
      await printResult(session, options.format, { value, text: syncText(value) });

      const outdated = value.rules.filter(({ state }) => state !== "current").map(({ rule }) => rule);
      if (outdated.length === 0) return;
      throw new CliError({
        exitCode: EXIT.partial,
        what: `not up to date: ${outdated.join(", ")}`,
        where: client.host,
        hint: "the cluster goes on trying; meridian sync status shows how far it is",
      });
    });
}

function syncText({ rules, unanswered }: SyncJson): string {
  if (rules.length === 0) {
    return `nothing is followed or exported; ${manualPath("docs/edges.md")} shows how to add a rule\n`;
  }
  const alerts = [
    ...(unanswered.length === 0 ? [] : [`left out, because they did not answer: ${unanswered.join(", ")}`]),
    ...rules.flatMap(alertsOf),
  ];
  const lines = alerts.map((alert) => `! ${safeText(alert)}\n`).join("");
  return formatTable(COLUMNS, rules.map(rowOf)) + (lines === "" ? "" : `\n${lines}`);
}

function rowOf(status: SyncRuleJson): readonly string[] {
  const { rule, kind, match, remote, state, behind, copied, pruned, checkedAt = "not yet", nodes } = status;
  const registry = `${kind === "follow" ? "from" : "to"} ${remote}`;
  return [rule, match, registry, state, behind, copied, pruned, checkedAt, nodes.join(",")].map(String);
}

function alertsOf({ rule, behindSince, problems }: SyncRuleJson): readonly string[] {
  return [
    ...(behindSince === undefined ? [] : [`${rule} has been behind since ${behindSince}`]),
    ...problems.map((problem) => `${subjectOf(problem) ?? rule}, since ${problem.since}: ${problem.message}`),
  ];
}
