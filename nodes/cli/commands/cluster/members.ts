import { CLUSTER_API, MEMBER_ACTIONS, type MemberAction, type MemberJson } from "../../../../shared/api/cluster.ts";
import { defined } from "../../../../shared/defined.ts";
import { formatDuration } from "../../../../shared/format.ts";
import { alertSentence } from "../../../../shared/status/alert.ts";
import { drillAlerts } from "../../../../shared/status/drill.ts";
import { linkLabel, versionLabel } from "../../../../shared/status/members.ts";
import { type CliCommand, type Example, httpCommand, type ServerOptions, withNodeOptions } from "../../options.ts";
import { findServer } from "../../remote/find-server.ts";
import type { ManagementClient } from "../../remote/management-client.ts";
import { CliError, EXIT, exitCodeOf, isUserError, usageError } from "../../terminal/cli-error.ts";
import { note, printResult, warn } from "../../terminal/output.ts";
import { createCountLine } from "../../terminal/progress.ts";
import { capturePlan, confirm, willAsk } from "../../terminal/prompt.ts";
import type { Session } from "../../terminal/session.ts";
import { type Column, formatTable } from "../../terminal/table.ts";
import { addExamples } from "../accounts/api-command.ts";
import { type FailingPulls, findFailingPulls, type NodeRemoval, warnOfFailingPulls } from "./failing-pulls.ts";
import { expectNoInviteOptions, type InviteOptions, invite, withInviteOptions } from "./invite.ts";
import { expectRotated, reportDeparture, reportSecrets } from "./removed-secrets.ts";

const COLUMNS: readonly Column[] = [
  { title: "NODE" },
  { title: "REGION" },
  { title: "STATUS" },
  { title: "SINCE", align: "right" },
  { title: "LINK" },
  { title: "FOR", align: "right" },
  { title: "RTT", align: "right" },
  { title: "INCARNATION", align: "right" },
  { title: "LABELS" },
  { title: "PEER" },
  { title: "REGISTRY" },
  { title: "VERSION" },
];

const DESCRIPTIONS: Record<MemberAction, string> = {
  evict: "Remove a node permanently, and rotate the signing key, which ends all sessions and invitations.",
  admit: "Take back a node that has left or was evicted, or merge the writes that it accepted before joining.",
  leave:
    "Let a node hand over its unreplicated data, and then leave until it is admitted again. " +
    "It erases its keys, and the members replace the signing key; sessions go on. " +
    "If you use nginx, remove the node from its file first.",
  drain: "Make a node's /healthz/region and /healthz/serving fail, while it keeps serving and replicating.",
  undrain: "End a drain, and a drill of the node's region, so that load balancers send the node traffic again.",
};
const DRY_RUNS: Partial<Record<MemberAction, string>> = {
  evict: "only list the pulls that would fail, and what would end",
  admit: "only list what would be merged",
  leave: "only check whether it may leave, and list the pulls that would fail",
  drain: "only list the pulls that would fail",
};
/** The actions that cannot be undone. */
const QUESTIONS: Partial<Record<MemberAction, (node: string) => string>> = {
  evict: (node) => `Evict ${node}?`,
  admit: (node) => `Admit ${node}, and merge its changes? They can replace tags, even immutable ones.`,
};
const KEEP_KEY = "keep the signing key, because the machine was destroyed";
const FORCE = "accept the loss of what only this node has: the CA's key, a scanner, logins or undelivered events";
const EXAMPLES: readonly Example[] = [
  ["meridian members --format json", "for scripts"],
  ["meridian members invite us-1 --region us --host us.example.com", "add a node"],
  ["meridian members evict ap-1", "when it is lost for good: nothing waits for it any more"],
  ["meridian members admit ap-1 --dry-run", "review its writes before you merge them"],
  ["meridian members leave ap-1", "before you decommission its machine; not needed for a restart"],
  ["meridian members drain eu-1", "rehearse a failover, or prepare for maintenance"],
  ["meridian members undrain eu-1", "after the maintenance"],
];

export function define(program: CliCommand, session: Session): void {
  const members = withNodeOptions(httpCommand(program, "members")).description(
    "List every node: its status in the cluster, and whether the queried node reaches it.",
  );
  // A subcommand's options may also come before its name. So `members` parses them all, and only their help is below.
  const sharedCount = members.options.length;
  withInviteOptions(members).option("--dry-run").option("--keep-key").option("--force").yesOption();
  for (const option of members.options.slice(sharedCount)) option.hideHelp();
  const subcommand = (name: string) => withNodeOptions(httpCommand(members, name)).argument("<node>", "its name");

  withInviteOptions(subcommand("invite"))
    .description("Print the command with which a new machine joins as this node.")
    .option("--keep-key", `with --replace: ${KEEP_KEY}`)
    .action(async (node: string) => await invite(node, optionsFor("invite", members), session));
  for (const action of MEMBER_ACTIONS) {
    const command = subcommand(action).description(DESCRIPTIONS[action]);
    if (DRY_RUNS[action] !== undefined) command.option("--dry-run", DRY_RUNS[action]);
    if (action === "evict") command.option("--keep-key", KEEP_KEY);
    if (action === "leave") command.option("--force", FORCE);
    if (QUESTIONS[action] !== undefined) command.yesOption();
    command.action(async (node: string) => {
      const options = optionsFor(action, members);
      if (options.dryRun === true) return await preview(action, node, options, session);
      await confirmChange(action, node, options, session);
      await change(action, node, options, session);
    });
  }
  addExamples(members, EXAMPLES);
  members.allowExcessArguments().action(async () => {
    const [word] = members.args;
    if (word === undefined) return await list(optionsFor(undefined, members), session);
    throw usageError(`${word} is not a command of members`, `write one of invite, ${MEMBER_ACTIONS.join(", ")}`);
  });
}

/** @throws {CliError} if an option belongs to another subcommand. */
function optionsFor(action: MemberAction | "invite" | undefined, members: CliCommand): InviteOptions {
  const options = members.opts<InviteOptions>();
  if (action !== "invite") expectNoInviteOptions(options);
  expectKeepKeyApplies(action, options);
  if (options.force === true && action !== "leave") {
    throw usageError("--force works only with leave", "write meridian members leave NODE --force");
  }
  const hasDryRun = action !== undefined && action !== "invite" && action in DRY_RUNS;
  if (options.dryRun !== true || hasDryRun) return options;
  throw usageError(
    "--dry-run works only with admit, drain, leave or evict, and a node",
    "`meridian status` names the nodes that wait for admission",
  );
}

function expectKeepKeyApplies(action: string | undefined, { keepKey, replace }: InviteOptions): void {
  if (keepKey !== true || action === "evict" || replace === true) return;
  throw new CliError({
    exitCode: EXIT.usage,
    what: "--keep-key works only with evict or invite --replace",
    where: "meridian members",
    hint: "no other action ends the sessions",
  });
}

async function list(options: ServerOptions, session: Session): Promise<void> {
  const client = await findServer(options, session);
  const { members, drill } = await client.cluster(session.signal);
  const rows = members.map((member) => [
    member.node ?? "",
    member.region ?? "",
    statusOf(member),
    member.statusForMs === undefined ? "" : formatDuration(member.statusForMs),
    linkLabel(member),
    formatDuration(member.forMs),
    member.self || member.roundTripMs === undefined ? "" : formatDuration(member.roundTripMs),
    member.incarnation === undefined ? "" : String(member.incarnation),
    labelsOf(member),
    member.address,
    member.registry ?? "",
    versionLabel(member) ?? "",
  ]);
  await printResult(session, options.format, { value: { members, drill }, text: formatTable(COLUMNS, rows) });
  for (const alert of drillAlerts({ members, ...defined({ drill }) })) {
    note(session, options.quiet, alertSentence(alert));
  }
}

function statusOf({ status, drained, drainedByDrill, readOnly }: MemberJson): string {
  const drain = drainedByDrill === true ? ", drained by a drill" : ", drained";
  return `${status ?? ""}${drained === true ? drain : ""}${readOnly === true ? ", read-only" : ""}`;
}

/** Leaves out the role `full`, which is the default. */
function labelsOf({ zone, role, costClass, caKey }: MemberJson): string {
  const labels = [zone, role === "full" ? undefined : role, costClass, caKey === true ? "ca-key" : undefined];
  return labels.filter((label) => label !== undefined).join(" ");
}

function removalOf(action: MemberAction, node: string): NodeRemoval | undefined {
  const isRemoval = action === "drain" || action === "leave" || action === "evict";
  return isRemoval ? { action, node } : undefined;
}

async function confirmChange(
  action: MemberAction,
  node: string,
  options: InviteOptions,
  session: Session,
): Promise<void> {
  const question = QUESTIONS[action]?.(node);
  if (question === undefined || !willAsk(session, options.yes)) return;
  const { quiet: _, ...shown } = { ...options, format: "table" as const };
  const plan = await capturePlan(session, async (captured) => {
    await preview(action, node, shown, captured).catch((cause: unknown) => {
      // A failed preview must not block the change, which may be urgent.
      if (!isUserError(cause)) throw cause;
      warn(captured, `cannot tell what this would do: ${cause.message}`);
    });
  });
  await confirm(session, question, options.yes, plan);
}

async function preview(action: MemberAction, node: string, options: InviteOptions, session: Session): Promise<void> {
  const removal = removalOf(action, node);
  await (removal === undefined ? reviewAdmission(node, options, session) : dryRun(removal, options, session));
}

async function dryRun({ action, node }: NodeRemoval, options: InviteOptions, session: Session): Promise<void> {
  const client = await findServer(options, session);
  if (action === "leave") noteNginx(node, options, session);
  const found = await findFailingPulls(client, { action, node }, session.signal);
  const removal =
    action === "evict"
      ? await client.request(CLUSTER_API.previewRemoval, { query: { node } }, session.signal)
      : undefined;
  await printResult(session, options.format, { value: { node, ...found.json, removal }, text: "" });
  if (removal !== undefined) reportSecrets({ node, stage: "planned", removal }, options, session);
  warnOfFailingPulls(found, session);
  if (action === "leave") {
    const json = { node, action, dryRun: true, ...(options.force && { force: true }) };
    const { departure } = await client.changeMember(json, session.signal);
    if (departure !== undefined) reportDeparture(node, departure, options, session);
  }
  if (options.dryRun === true) note(session, options.quiet, "nothing was changed");
}

async function change(action: MemberAction, node: string, options: InviteOptions, session: Session): Promise<void> {
  const client = await findServer(options, session);
  const removal = removalOf(action, node);
  if (action === "leave") noteNginx(node, options, session);
  const checkPulls = async () => removal && (await tryFindFailingPulls(removal, client, session));
  // Finding the affected pulls reads every image. A drain may be urgent and is easy to undo, so it goes first.
  const before = action === "drain" ? undefined : await checkPulls();
  const call = action === "leave" ? { progress: createCountLine(session, options.quiet) } : {};
  const outcome = await client.changeMember(
    { node, action, ...(options.keepKey && { keepKey: true }), ...(options.force && { force: true }) },
    session.signal,
    call,
  );
  const state = outcome.drained === undefined ? outcome.status : `${action}ed`;
  if (outcome.confirmed === false) warn(session, `${node} has not confirmed this; it takes effect when it is reached`);
  else note(session, options.quiet, state === "left" ? `${node} has left` : `${node} is ${state} now`);
  if (outcome.endedDrill !== undefined) {
    note(session, options.quiet, `this has ended ${outcome.endedDrill.actor}'s drill of ${outcome.endedDrill.region}`);
  }
  if (outcome.objectsRemain === true) {
    note(session, options.quiet, `its objects remain in the bucket until you run: meridian gc reclaim ${node}`);
  }

  const failing = action === "drain" ? await checkPulls() : before;
  await printResult(session, options.format, { value: { ...outcome, ...failing?.json }, text: `${node} ${state}\n` });
  if (outcome.removal) reportSecrets({ node, stage: "evicted", removal: outcome.removal }, options, session);
  if (outcome.departure) reportDeparture(node, outcome.departure, options, session);
  if (failing !== undefined) warnOfFailingPulls(failing, session);
  expectRotated(node, outcome.removal);
}

/** nginx reads no health check, and no node knows every nginx that lists the one that leaves. */
function noteNginx(node: string, { quiet }: ServerOptions, session: Session): void {
  note(session, quiet, `if you use nginx, remove ${node} from its file first: requests fail at a node that has left`);
}

/** Only warns on an error, because this check must not block the membership change. */
async function tryFindFailingPulls(
  removal: NodeRemoval,
  client: ManagementClient,
  session: Session,
): Promise<FailingPulls | undefined> {
  try {
    return await findFailingPulls(client, removal, session.signal);
  } catch (cause) {
    if (!isUserError(cause)) throw cause;
    if (exitCodeOf(cause) !== EXIT.notFound) {
      warn(session, `cannot tell which pulls need ${removal.node}: ${cause.message}`);
    }
    return undefined;
  }
}

const ADMISSION_COLUMNS = ["TIME", "BY", "ACTION", "SUBJECT", "DETAIL"].map((title) => ({ title }));

async function reviewAdmission(node: string, options: InviteOptions, session: Session): Promise<void> {
  const client = await findServer(options, session);
  const value = await client.request(CLUSTER_API.reviewAdmission, { query: { node } }, session.signal);
  const rows = value.changes.map(({ time = "", actor = "", action, subject, detail = "" }) => [
    time,
    actor,
    action,
    subject,
    detail,
  ]);
  const rest = value.count > rows.length ? `and ${value.count - rows.length} more\n` : "";
  await printResult(session, options.format, { value, text: formatTable(ADMISSION_COLUMNS, rows) + rest });
  if (options.dryRun !== true) return;
  note(session, options.quiet, "nothing was admitted; admitted changes can replace tags, even immutable ones");
}
