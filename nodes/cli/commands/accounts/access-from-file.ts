/** `access export`, `access plan` and `access apply`. */

import { buffer } from "node:stream/consumers";
import { Option } from "commander";
import { isRemoval } from "../../../../shared/access-file/changes.ts";
import type { Access } from "../../../../shared/access-file/entries.ts";
import { entriesOf } from "../../../../shared/access-file/entries.ts";
import { type AccessPlan, type AccessStep, planAccess } from "../../../../shared/access-file/plan.ts";
import type { RobotsInput } from "../../../../shared/access-file/robots.ts";
import { isSectionChange } from "../../../../shared/access-file/sections.ts";
import { ACCESS_FILES_API, joinRecord } from "../../../../shared/api/access-files.ts";
import { ACCOUNTS_API } from "../../../../shared/api/accounts.ts";
import { grantWarnings } from "../../../../shared/auth/grant-warnings.ts";
import { isJwt } from "../../../../shared/auth/jwt.ts";
import { SECTION_NAMES } from "../../../../shared/auth/sections.ts";
import { defined } from "../../../../shared/defined.ts";
import { pluralize, safeText } from "../../../../shared/format.ts";
import { unconfirmedWarnings } from "../../../../shared/status/unconfirmed-text.ts";
import { PROBLEMS_MAX } from "../../../../shared/yaml/check-value.ts";
import { type Diagnostic, formatDiagnostic, type Problem } from "../../../../shared/yaml/problem.ts";
import { sendChange, sparedRobots } from "../../access/access-changes.ts";
import {
  type AccessFile,
  accessFileOf,
  accessIn,
  formatAccessFile,
  nameOf,
  readAccessFile,
  robotsOf,
} from "../../access/access-file.ts";
import { exportedSections, ruleProblems, sectionsIn, withRules } from "../../access/access-sections.ts";
import { type AccessState, readAccessState } from "../../access/access-state.ts";
import { accessProblems, keepsCaller, outdatedGrants, unknownGroups } from "../../access/check-access.ts";
import { leftBehind, robotProblems, withDeclaredRobots } from "../../access/check-robots.ts";
import { expectKnownIdentity, type IdentityOptions, renameSteps, replacedName } from "../../access/file-identity.ts";
import { readGrantContext } from "../../access/grant-context.ts";
import { type PlanReport, planText, reportOf } from "../../access/plan-report.ts";
import { sendSteps } from "../../access/send-steps.ts";
import { readYamlSource } from "../../config/read-source.ts";
import type { CliCommand, ServerOptions } from "../../options.ts";
import { ownLoginFor } from "../../remote/connect.ts";
import { findServer } from "../../remote/find-server.ts";
import type { ManagementClient } from "../../remote/management-client.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { type ExitCodeOptions, exitCodeOption, runPlan } from "../../terminal/exit-code.ts";
import { manualPath } from "../../terminal/manual.ts";
import { note, printResult, warn } from "../../terminal/output.ts";
import { confirm, willAsk } from "../../terminal/prompt.ts";
import type { Session } from "../../terminal/session.ts";
import { apiCommand } from "./api-command.ts";

const PRUNE_HELP = "also remove the groups, members and grants that the file never listed, or that another file lists";

type Options = ServerOptions & IdentityOptions & { readonly prune?: true; readonly force?: true; readonly yes?: true };
type Plan = {
  readonly value: PlanReport;
  readonly text: string;
  readonly steps: readonly AccessStep[];
};

export function defineFileCommands(access: CliCommand, session: Session): void {
  apiCommand(
    access,
    "export",
    "Print the robots, the local groups, all grants, and the oidc and sso sections as an access file.",
  ).action(async (options: Options) => {
    const state = await readAccessState(await findServer(options, session), session.signal);
    const value = { ...robotsOf(state.accounts.values()), ...accessFileOf(state), ...exportedSections(state.sections) };
    for (const name of SECTION_NAMES.filter((one) => state.sections[one].versions.length > 1)) {
      warn(session, `${name} has concurrent versions, of which this is the latest; it may admit more than they all do`);
    }
    await printResult(session, options.format, { value, text: formatAccessFile(value) });
  });

  withFileOptions(apiCommand(access, "plan <file>", "Show what applying an access file would change."))
    .addOption(exitCodeOption())
    .action(async (file: string, options: Options & ExitCodeOptions) => {
      await runPlan(options, async () => {
        const { value, text: plan } = await planFile(await findServer(options, session), file, options, session);
        const text = `${plan}${pluralize(value.changes.length, "change")} to apply\n`;
        await printResult(session, options.format, { value, text });
        return value.changes.length > 0;
      });
    });

  const applyHelp = "Add what an access file lists, and revoke what was deleted from it. `-` reads standard input.";
  withFileOptions(apiCommand(access, "apply <file>", applyHelp))
    .yesOption()
    .action(async (file: string, options: Options) => await applyFile(file, options, session));
}

function withFileOptions(command: CliCommand): CliCommand {
  return command
    .option("--prune", PRUNE_HELP)
    .option(
      "--force",
      "apply oidc or sso although it may lock you out, drops some of the nodes' own keys, or another file has applied it",
    )
    .option("--replaces <old>", "the file's former name: also revoke what only that one listed")
    .addOption(
      new Option("--new", "this is another file than those with which it shares entries").conflicts("replaces"),
    );
}

async function applyFile(file: string, options: Options, session: Session): Promise<void> {
  const server = await findServer(options, session);
  // One node gets all changes. Another may lack a new group, and would give its grants to the identity provider's.
  const api = server.at((await server.cluster(session.signal)).node);
  const caller = await api.request(ACCOUNTS_API.whoami, {}, session.signal);
  if (!caller.admin) {
    const what = `${safeText(caller.name)} is not a cluster administrator; nothing was changed`;
    throw new CliError({ exitCode: EXIT.denied, what, hint: "meridian access plan needs only view on **" });
  }
  const { value, text, steps: planned } = await planFile(api, file, options, session);
  const steps = await withOwnToken(planned, api.host, session);
  await expectSectionsApplicable(api, { value, steps }, options, session);
  const count = pluralize(value.changes.length, "change");
  const isConfirmed = options.yes === true || value.changes.length === 0;
  const showsPlan = options.quiet !== true || willAsk(session, isConfirmed);
  await confirm(session, `Apply ${count}?`, isConfirmed, showsPlan ? text : "");

  const unconfirmed = await sendSteps(api, steps, session, options.quiet);
  const [added, ...more] = value.changes.flatMap((change) => (change.action === "add-robot" ? change.name : []));
  if (added !== undefined) {
    const command = `meridian robot renew ${more.length === 0 ? added : "NAME"}`;
    note(session, options.quiet, `a new robot has no token yet; ${command} issues one`);
  }
  await printResult(session, options.format, {
    value: { ...value, ...defined({ unconfirmed }) },
    text: `${count} applied\n`,
  });
  for (const warning of unconfirmedWarnings(unconfirmed)) warn(session, warning);
}

/** The node sees only a bearer token, which has no claims. The printed plan must not have the OIDC token. */
async function withOwnToken(
  steps: readonly AccessStep[],
  host: string,
  session: Session,
): Promise<readonly AccessStep[]> {
  if (!steps.some(({ action }) => action === "set-oidc")) return steps;
  const { secret: token = "" } = (await ownLoginFor(host, "", session)) ?? {};
  return steps.map((step) => (step.action === "set-oidc" && isJwt(token) ? { ...step, token } : step));
}

/** Asks the node first, because a section that it refuses must not leave the file half applied. @throws {CliError} */
async function expectSectionsApplicable(
  api: ManagementClient,
  { value: { needsForce = [] }, steps }: Pick<Plan, "value" | "steps">,
  { force }: Options,
  session: Session,
): Promise<void> {
  let endsOwnLogin = false;
  // With `force`, the node reports what needs it, so that the user sees all reasons at once.
  for (const change of steps.filter(isSectionChange)) {
    const outcome = await sendChange(api, { ...change, dryRun: true, force: true }, session.signal);
    endsOwnLogin ||= outcome?.endsOwnLogin === true;
  }
  const lockout = "ends your own login, and you may be unable to log in again";
  if (force === true && endsOwnLogin) warn(session, `this ${lockout}`);
  const reasons = [...needsForce, ...(endsOwnLogin ? [lockout] : [])];
  if (force === true || reasons.length === 0) return;
  const what = ["this needs --force; nothing was changed", ...reasons.map((one) => `it ${safeText(one)}`)];
  const hint = endsOwnLogin
    ? "check that the file still admits you, or apply it as an administrator who stays"
    : "meridian config migrate prints the nodes' keys as sections; --replaces OLD continues a renamed file";
  throw new CliError({ exitCode: EXIT.conflict, what: what.join("\n"), hint });
}

async function planFile(api: ManagementClient, path: string, options: Options, session: Session): Promise<Plan> {
  const source = path === "-" ? "stdin" : path;
  const document = readAccessFile(path === "-" ? await buffer(session.input) : await readYamlSource(path));
  if (document.kind === "invalid") throw invalidFile(source, document.mistakes);
  const { value: file, locate } = document;
  // A command that failed earlier in a pipeline must not remove every grant.
  if ([file.groups, file.grants, file.robots, file.oidc, file.sso].every((key) => key === undefined)) {
    const what = Object.keys(file).length === 0 ? "is empty" : "has neither groups nor grants";
    throw refusal(`${source} ${what}`, "to have no grants, write grants: []");
  }

  const expectNone = (problems: IteratorObject<Problem>): void => {
    const mistakes = problems.take(PROBLEMS_MAX).map(locate).toArray();
    if (mistakes.length > 0) throw invalidFile(source, mistakes);
  };
  const current = await readAccessState(api, session.signal);
  expectNone(ruleProblems(file, current));
  const withOwnRules = withRules(file.oidc, current);
  expectNone(robotProblems(file, withOwnRules));
  const state = withDeclaredRobots(file, withOwnRules);
  const isPruning = options.prune === true;
  expectNone(accessProblems(file, state, isPruning));

  const name = nameOf(file, path);
  const listed = name === undefined ? undefined : await api.request(ACCESS_FILES_API.list, {}, session.signal);
  const records = listed?.files.map(joinRecord) ?? [];
  const robots = await readRobots(api, { file, name, state: current }, session.signal);
  const recorded = { name, records, robots, renames: listed?.renames };
  const input = {
    name,
    replaces: replacedName(recorded, options, session),
    wanted: accessIn(file),
    current,
    records,
    robots,
    sections: { wanted: sectionsIn(file), current: current.sections, isForced: options.force === true },
    isPruning,
    spared: sparedRobots(file, state),
  };
  expectKnownIdentity(source, input, options);
  const plan = planAccess(input);
  expectNone(leftBehind(file, plan.takenOut));
  expectIntended(source, { file, name, isPruning, plan, state: current });

  const warnings = await warningsOf(api, { file, state, result: plan.result }, session.signal);
  for (const problem of warnings) warn(session, safeText(formatDiagnostic(source, locate(problem))));
  const value = reportOf(input, plan, state);
  const steps = [...plan.steps, ...renameSteps(recorded, options)];
  return { value, text: planText(value, entriesOf(input.wanted).length === 0, current.sections), steps };
}

type Planned = {
  readonly file: AccessFile;
  readonly name: string | undefined;
  readonly isPruning: boolean;
  readonly plan: AccessPlan;
  readonly state: AccessState;
};

/** @throws {CliError} if the plan takes away what the caller hardly meant to. */
function expectIntended(source: string, { file, name, isPruning, plan, state }: Planned): void {
  if (state.caller.admin && plan.changes.some(isRemoval) && !keepsCaller(accessFileOf(plan.result), state)) {
    throw refusal(
      `${source} would take admin on ** from you, ${safeText(state.caller.name)}, and you may be the last administrator`,
      "keep that grant, or apply the file as an administrator who stays",
    );
  }
  // Two teams may each have an access.yaml. With --prune, the caller has said that this file is the only one.
  if (file.name === undefined && !isPruning && (plan.removesMost || plan.sections.takenOut.length > 0)) {
    const what = plan.removesMost ? "most of what" : `the ${plan.sections.takenOut.join(" and ")} that`;
    const known = safeText(JSON.stringify(name));
    throw refusal(
      `${source} has no name, and would remove ${what} the file ${known} gave`,
      `if this is that file, confirm it with the line name: ${known}; otherwise give it another name`,
    );
  }
}

async function readRobots(
  api: ManagementClient,
  { file, name, state }: { readonly file: AccessFile; readonly name: string | undefined; readonly state: AccessState },
  signal: AbortSignal,
): Promise<RobotsInput> {
  const records = name === undefined ? [] : (await api.request(ACCESS_FILES_API.listRobots, {}, signal)).robots;
  return { declared: file.robots ?? [], existing: new Set(state.accounts.keys()), records };
}

async function warningsOf(
  api: ManagementClient,
  { file, state, result }: { readonly file: AccessFile; readonly state: AccessState; readonly result: Access },
  signal: AbortSignal,
): Promise<readonly Problem[]> {
  const warnings = grantWarnings(accessIn(file).grants, await readGrantContext(api, { state, result }, signal));
  return [
    ...unknownGroups(file, state),
    ...outdatedGrants(file, state),
    ...warnings.flatMap((all, at) => all.map((why) => ({ path: ["grants", at], message: `may not work: ${why}` }))),
  ];
}

function invalidFile(name: string, mistakes: readonly Diagnostic[]): CliError {
  const lines = mistakes.map((mistake) => safeText(formatDiagnostic(name, mistake)));
  return refusal("the access file is not valid", `${manualPath("docs/accounts.md")} describes the format`, lines);
}

function refusal(what: string, hint: string, lines: readonly string[] = []): CliError {
  return new CliError({ exitCode: EXIT.failed, what: [`${what}; nothing was changed`, ...lines].join("\n"), hint });
}
