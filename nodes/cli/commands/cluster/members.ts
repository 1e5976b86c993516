import { Argument, type Command } from "commander";
import type { Static } from "typebox";
import {
  ASK_THE_NODE,
  MEMBER_ACTIONS,
  type MemberAction,
  type MemberChangedJson,
  type MemberJson,
} from "../../../../shared/api/cluster.ts";
import { COPIES_API, type LastCopiesSchema } from "../../../../shared/api/copies.ts";
import { formatDuration } from "../../../../shared/format.ts";
import { linkLabel, versionLabel } from "../../../../shared/status/too-old.ts";
import { examples, type ServerOptions, withNodeOptions, withOutputOptions, withWireOptions } from "../../options.ts";
import { findServer } from "../../remote/find-server.ts";
import type { ManagementClient } from "../../remote/management-client.ts";
import { CliError, EXIT, exitCodeOf, isExplained } from "../../terminal/cli-error.ts";
import { note, printResult, warn } from "../../terminal/output.ts";
import { createCountLine } from "../../terminal/progress.ts";
import type { Session } from "../../terminal/session.ts";
import { type Column, formatTable } from "../../terminal/table.ts";
import { imageLines } from "./member-alerts.ts";
import { reviewAdmission } from "./review-admission.ts";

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

/** A node that leaves tries for a minute, and an older one sends no progress meanwhile. */
const LEAVE_ANSWER_MS_MAX = 90_000;

export function define(program: Command, session: Session): void {
  withNodeOptions(withWireOptions(withOutputOptions(program.command("members"))))
    .description(
      "List every node: its status in the cluster, and whether the queried node reaches it. `evict NODE` gives one up for " +
        "good, `admit NODE` takes it back or merges what it accepted before it met the cluster, " +
        "`leave NODE` lets one hand over what only it has, and then leave until it is admitted again. " +
        "`drain NODE` turns its /healthz/region and /healthz/serving red while it keeps serving and replicating, until `undrain NODE`.",
    )
    .addArgument(new Argument("[action]", "what to do").choices([...MEMBER_ACTIONS]))
    .argument("[node]", "the member's name")
    .option("--dry-run", "with admit: only list what would be merged")
    .addHelpText(
      "after",
      examples([
        ["meridian members --format json", "for scripts"],
        ["meridian members leave ap-1", "before you decommission its machine; not needed for a restart"],
        ["meridian members drain eu-1", "rehearse a failover, or prepare for maintenance"],
        ["meridian members evict ap-1", "when it is lost for good: nothing waits for it any more"],
      ]),
    )
    .action(
      async (
        action: MemberAction | undefined,
        node: string | undefined,
        options: ServerOptions & { dryRun?: true },
      ) => {
        if (options.dryRun === true) {
          if (action === "admit" && node !== undefined) return await reviewAdmission(node, options, session);
          throw new CliError({
            exitCode: EXIT.usage,
            what: "--dry-run works only with `members admit NODE`",
            where: "meridian members",
            hint: "`meridian status` names the nodes that wait for admission",
          });
        }
        if (action === undefined) return await list(options, session);
        if (node !== undefined) return await change(action, node, options, session);
        throw new CliError({
          exitCode: EXIT.usage,
          what: `\`members ${action}\` needs the name of a node`,
          where: "meridian members",
          hint: "`meridian members` lists them",
        });
      },
    );
}

async function list(options: ServerOptions, session: Session): Promise<void> {
  const client = await findServer(options, session);
  const { members } = await client.cluster(session.signal);
  const rows = members.map((member) => [
    member.node ?? "",
    member.region ?? "",
    `${member.status ?? ""}${member.drained === true ? ", drained" : ""}${member.readOnly === true ? ", read-only" : ""}`,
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
  await printResult(session, options.format, { value: { members }, text: formatTable(COLUMNS, rows) });
}

/** Leaves out the role `full`, which is the default. */
function labelsOf({ zone, role, costClass }: MemberJson): string {
  return [zone, role === "full" ? undefined : role, costClass].filter((label) => label !== undefined).join(" ");
}

async function change(action: MemberAction, node: string, options: ServerOptions, session: Session): Promise<void> {
  const client = await findServer(options, session);
  const lastCopies = action === "evict" ? await lastCopiesOn(node, client, session) : undefined;
  const outcome =
    action === "leave"
      ? await leave(node, client, options, session)
      : await client.changeMember({ node, action }, session.signal);
  const state = outcome.drained === undefined ? outcome.status : `${action}ed`;
  await printResult(session, options.format, { value: { ...outcome, lastCopies }, text: `${node} ${state}\n` });
  if (outcome.confirmed === false) warn(session, `${node} has not confirmed this; it takes effect when it is reached`);
  else note(session, options.quiet, state === "left" ? `${node} has left` : `${node} is ${state} now`);
  if (lastCopies === undefined) return;

  warn(session, `these images lose their last copy with ${node}; push them again, or admit it if it comes back:`);
  session.err.write(imageLines(lastCopies));
  const unasked = lastCopies.unreachable.filter((other) => other !== node);
  if (unasked.length > 0) warn(session, `copies on ${unasked.join(", ")} could not be counted`);
}

/** Returns `undefined` when there are none. A count that fails must not keep an operator from evicting. */
async function lastCopiesOn(
  node: string,
  client: ManagementClient,
  session: Session,
): Promise<Static<typeof LastCopiesSchema> | undefined> {
  try {
    const found = await client.request(COPIES_API.last, { query: { nodes: node } }, session.signal);
    return found.count === 0 ? undefined : found;
  } catch (cause) {
    if (!isExplained(cause)) throw cause;
    if (exitCodeOf(cause) !== EXIT.notFound) {
      warn(session, `cannot tell which images only ${node} has: ${cause.message}`);
    }
    return undefined;
  }
}

async function leave(
  node: string,
  queried: ManagementClient,
  options: ServerOptions,
  session: Session,
): Promise<MemberChangedJson> {
  const { members } = await queried.cluster(session.signal);
  const member = members.find((one) => one.node === node);
  const timeout = Math.max(options.timeout, LEAVE_ANSWER_MS_MAX);
  const ask = async (where: ServerOptions): Promise<MemberChangedJson> => {
    const client = await findServer({ ...where, timeout }, session);
    const progress = createCountLine(session, options.quiet);
    return await client.changeMember({ node, action: "leave" }, session.signal, { progress });
  };
  try {
    if (member !== undefined) return await ask(options);
  } catch (cause) {
    if (!(isExplained(cause) && cause.message.includes(ASK_THE_NODE))) throw cause;
  }
  // One of the two nodes is too old for a forwarded request.
  if (member?.registry !== undefined) return await ask({ ...options, server: member.registry });
  throw new CliError({
    exitCode: EXIT.notFound,
    what: `no member called ${node}, or its registry's address is unknown`,
    where: "meridian members leave",
    hint: "`meridian members` lists them; a node that is lost cannot leave: evict it",
  });
}
