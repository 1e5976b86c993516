import { POLICIES_API, type PolicyHistoryJson, type PolicyVersionJson } from "../../../../shared/api/policies.ts";
import { type CliCommand, type ServerOptions, serverCommand } from "../../options.ts";
import { findServer } from "../../remote/find-server.ts";
import { note, printResult } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { formatLines, formatTable, safeText } from "../../terminal/table.ts";
import { PolicyClient, selectorOf } from "./policy-client.ts";

const NO_POLICY = "# No policy was applied yet; the defaults apply.\n";
const HISTORY_COLUMNS = ["VERSION", "WHEN", "REGION", "NODE", "BY", "OUTCOME", "NOTE"];

export function defineShow(parent: CliCommand, session: Session): void {
  serverCommand(parent, "show [version]")
    .description("Print the policy as it was written, and name the edits that conflict with it.")
    .examples([
      ["meridian policy show > policy.yaml", "the text in force"],
      ["meridian policy show 3@us-1", "one of two concurrent edits"],
    ])
    .action(async (selector: string | undefined, options: ServerOptions) => {
      const client = await PolicyClient.open(options, session);
      const { state } = client;
      const selected = selector === undefined ? state.current : await client.version(selector);
      const text = selected?.text ?? NO_POLICY;
      if (selected !== undefined) note(session, options.quiet, `version ${selected.version}, ${authorText(selected)}`);
      await printResult(session, options.format, {
        value: selector === undefined ? state : selected,
        text: session.out.isTerminal ? `${text.trimEnd().replaceAll(/[^\n\t]+/g, safeText)}\n` : text,
      });
      for (const loser of state.conflicts) {
        const conflict = `! conflict: version ${selectorOf(loser)}, ${authorText(loser)}, lost to a concurrent edit.`;
        session.err.write(formatLines([conflict, ...(loser.effects ?? []).map((effect) => `  ${effect}`)]));
      }
    });
}

function authorText({ actor, node, at }: PolicyVersionJson): string {
  return safeText(`applied by ${actor} through ${node} at ${at}`);
}

export function defineHistory(parent: CliCommand, session: Session): void {
  serverCommand(parent, "history")
    .description("List the versions of the policy, newest first.")
    .examples([["meridian policy history", "who changed it, where and when"]])
    .action(async (options: ServerOptions) => {
      const client = await findServer(options, session);
      const value = await client.request(POLICIES_API.history, {}, session.signal);
      await printResult(session, options.format, { value, text: policyHistoryText(value) });
    });
}

export function policyHistoryText({ versions }: PolicyHistoryJson): string {
  const rows = versions.map(({ version, at, region, node, actor, outcome, rollbackOf }) => [
    String(version),
    at,
    region,
    node,
    actor,
    outcome,
    rollbackOf === undefined ? "" : `rollback to ${rollbackOf}`,
  ]);
  return formatTable(HISTORY_COLUMNS, rows);
}
