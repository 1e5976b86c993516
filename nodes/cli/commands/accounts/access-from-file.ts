/** `access export`, `access plan` and `access apply`. */

import { buffer } from "node:stream/consumers";
import { pluralize, safeText } from "../../../../shared/format.ts";
import { PROBLEMS_MAX } from "../../../../shared/yaml/check-value.ts";
import { type Diagnostic, formatDiagnostic, type Problem } from "../../../../shared/yaml/problem.ts";
import {
  type AccessChange,
  additionsOf,
  describeChange,
  grantsIn,
  removalsOf,
  sendChange,
  sparedRobots,
  teamRobotsIn,
} from "../../access/access-changes.ts";
import { type AccessFile, accessFileOf, formatAccessFile, readAccessFile } from "../../access/access-file.ts";
import { type AccessState, readAccessState } from "../../access/access-state.ts";
import { accessProblems, keepsCaller, outdatedGrants, unknownGroups } from "../../access/check-access.ts";
import { grantWarnings, permissionsOf } from "../../access/grant-warnings.ts";
import { readYamlSource } from "../../config/read-source.ts";
import type { CliCommand, ServerOptions } from "../../options.ts";
import { findServer } from "../../remote/find-server.ts";
import type { ManagementClient } from "../../remote/management-client.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { manualPath } from "../../terminal/manual.ts";
import { printResult, warn } from "../../terminal/output.ts";
import { confirm, willAsk } from "../../terminal/prompt.ts";
import type { Session } from "../../terminal/session.ts";
import { formatLines } from "../../terminal/table.ts";
import { apiCommand } from "./api-command.ts";

const PRUNE_HELP = "also remove the groups, members and grants that the file lacks";
const CHANGES_PER_PROGRESS_LINE = 100;

type Options = ServerOptions & { readonly prune?: true; readonly yes?: true };
type Plan = {
  readonly changes: readonly AccessChange[];
  /** The removals that are left out for lack of `--prune`. */
  readonly prunable: readonly AccessChange[];
  /** With `--prune`, the team robots that keep grants which the file lacks, and those that lose some. */
  readonly teamRobots?: { readonly spared: readonly string[]; readonly cutOff: readonly string[] };
};

export function defineFileCommands(access: CliCommand, session: Session): void {
  apiCommand(access, "export", "Print the local groups and all grants as an access file.").action(
    async (options: Options) => {
      const value = accessFileOf(await readAccessState(await findServer(options, session), session.signal));
      await printResult(session, options.format, { value, text: formatAccessFile(value) });
    },
  );

  apiCommand(access, "plan <file>", "Show what applying an access file would change.")
    .option("--prune", PRUNE_HELP)
    .action(async (file: string, options: Options) => {
      const value = await planFile(await findServer(options, session), file, options, session);
      const text = `${planText(value)}${pluralize(value.changes.length, "change")} to apply\n`;
      await printResult(session, options.format, { value, text });
    });

  apiCommand(access, "apply <file>", "Add the groups and grants of an access file. `-` reads standard input.")
    .option("--prune", PRUNE_HELP)
    .yesOption()
    .action(async (file: string, options: Options) => await applyFile(file, options, session));
}

async function applyFile(file: string, options: Options, session: Session): Promise<void> {
  const server = await findServer(options, session);
  // One node gets all changes. Another may lack a new group, and would give its grants to the identity provider's.
  const api = server.at((await server.cluster(session.signal)).node);
  const value = await planFile(api, file, options, session);
  const count = pluralize(value.changes.length, "change");
  const isConfirmed = options.yes === true || value.changes.length === 0;
  const showsPlan = options.quiet !== true || willAsk(session, isConfirmed);
  await confirm(session, `Apply ${count}?`, isConfirmed, showsPlan ? planText(value) : "");

  for (const [done, change] of value.changes.entries()) {
    if (done > 0 && done % CHANGES_PER_PROGRESS_LINE === 0 && options.quiet !== true) {
      session.err.write(`${done.toLocaleString("en")} of ${count} applied\n`);
    }
    await sendChange(api, change, session.signal).catch((cause: unknown) => {
      warn(session, `stopped at "${describeChange(change)}", after ${done} of ${count}; another run does the rest`);
      throw cause;
    });
  }
  await printResult(session, options.format, { value, text: `${count} applied\n` });
}

async function planFile(api: ManagementClient, file: string, options: Options, session: Session): Promise<Plan> {
  const name = file === "-" ? "stdin" : file;
  const document = readAccessFile(file === "-" ? await buffer(session.input) : await readYamlSource(file));
  if (document.kind === "invalid") throw invalidFile(name, document.mistakes);
  const { value, locate } = document;
  // A command that failed earlier in a pipeline must not remove every grant.
  if (value.groups === undefined && value.grants === undefined) {
    const what = value.teamRobots === undefined ? "is empty" : "has neither groups nor grants";
    throw refusal(`${name} ${what}`, "to have no grants, write grants: []");
  }

  const state = await readAccessState(api, session.signal);
  const isPruning = options.prune === true;
  const mistakes = accessProblems(value, state, isPruning).take(PROBLEMS_MAX).map(locate).toArray();
  if (mistakes.length > 0) throw invalidFile(name, mistakes);
  if (isPruning && !keepsCaller(value, state)) {
    throw refusal(
      `${name} would take admin on ** from you, ${safeText(state.caller.name)}, and you may be the last administrator`,
      "keep that grant, or apply the file as an administrator who stays",
    );
  }
  const warnings = await warningsOf(api, { file: value, state, isPruning }, session.signal);
  for (const problem of warnings) warn(session, safeText(formatDiagnostic(name, locate(problem))));

  // Additions come first, so that a permission that moves to a group is never missing.
  const [additions, removals] = [additionsOf(value, state), removalsOf(value, state)];
  if (!isPruning) return { changes: additions, prunable: removals };
  const cutOff = teamRobotsIn(
    removals.filter((change) => "who" in change),
    state,
  );
  const teamRobots = { spared: [...sparedRobots(value, state)].toSorted(), cutOff: [...cutOff].toSorted() };
  return { changes: [...additions, ...removals], prunable: [], teamRobots };
}

async function warningsOf(
  api: ManagementClient,
  { file, state, isPruning }: { readonly file: AccessFile; readonly state: AccessState; readonly isPruning: boolean },
  signal: AbortSignal,
): Promise<readonly Problem[]> {
  const groupsByMember = new Map<string, string[]>();
  for (const [group, members] of [...Object.entries(file.groups ?? {}), ...(isPruning ? [] : state.groups)]) {
    for (const member of members) groupsByMember.getOrInsert(member, []).push(group);
  }
  const grants = grantsIn(file);
  const permissions = permissionsOf([...grants, ...(isPruning ? [] : state.grants)], groupsByMember);
  const warnings = await grantWarnings(api, grants, { permissions, accounts: [...state.accounts.values()] }, signal);
  return [
    ...unknownGroups(file, state),
    ...outdatedGrants(file, state),
    ...warnings.flatMap((all, at) => all.map((why) => ({ path: ["grants", at], message: `may not work: ${why}` }))),
  ];
}

function planText({ changes, prunable, teamRobots }: Plan): string {
  const { spared = [], cutOff = [] } = teamRobots ?? {};
  const lines = changes.map(describeChange);
  if (prunable.length > 0) {
    lines.push(`not in the file, and kept without --prune: ${pluralize(prunable.length, "entry")}`);
  }
  if (spared.length > 0) lines.push(`team robots that keep their grants: ${spared.join(", ")}`);
  if (cutOff.length > 0) {
    lines.push(`! team robots that lose grants: ${cutOff.join(", ")}`);
    lines.push("  `teamRobots: keep` in the file spares the robots that it does not name");
  }
  return formatLines(lines);
}

function invalidFile(name: string, mistakes: readonly Diagnostic[]): CliError {
  const lines = mistakes.map((mistake) => safeText(formatDiagnostic(name, mistake)));
  return refusal("the access file is not valid", `${manualPath("docs/accounts.md")} describes the format`, lines);
}

function refusal(what: string, hint: string, lines: readonly string[] = []): CliError {
  return new CliError({ exitCode: EXIT.failed, what: [`${what}; nothing was changed`, ...lines].join("\n"), hint });
}
