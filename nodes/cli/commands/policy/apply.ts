import { POLICIES_API, type PolicyAppliedJson } from "../../../../shared/api/policies.ts";
import { type CliCommand, type ServerOptions, serverCommand } from "../../options.ts";
import { withRetryHint } from "../../remote/retry-hint.ts";
import { note, printResult } from "../../terminal/output.ts";
import { confirm } from "../../terminal/prompt.ts";
import type { Session } from "../../terminal/session.ts";
import { safeText } from "../../terminal/table.ts";
import { policyPlanText, removedText } from "./plan.ts";
import { PolicyClient, selectorOf } from "./policy-client.ts";
import { warningsText } from "./warnings.ts";

type ApplyOptions = ServerOptions & { readonly yes?: true };
type PolicyChange = {
  readonly text: string | undefined;
  readonly question: string;
  readonly send: () => Promise<PolicyAppliedJson>;
};

export function defineApply(parent: CliCommand, session: Session): void {
  serverCommand(parent, "apply <file>")
    .description("Replace the policy in all regions, which also resolves a conflict. `-` reads standard input.")
    .option("-y, --yes", "skip the confirmation prompt")
    .examples([["meridian policy apply policy.yaml", "shows the plan, and asks first"]])
    .action(async (file: string, options: ApplyOptions) => {
      const client = await PolicyClient.open(options, session);
      const text = await client.readDraft(file);
      const json = { text, ifRevision: client.state.revision };
      const send = async () => await client.api.request(POLICIES_API.apply, { json }, session.signal);
      await confirmAndApply(client, { text, question: "Apply this policy?", send }, options, session);
    });
}

export function defineRollback(parent: CliCommand, session: Session): void {
  serverCommand(parent, "rollback [version]")
    .description("Apply an earlier version again, as a new version. What was deleted meanwhile stays deleted.")
    .option("-y, --yes", "skip the confirmation prompt")
    .examples([
      ["meridian policy rollback", "to the previous version"],
      ["meridian policy rollback 3", "to one that meridian policy history lists"],
    ])
    .action(async (selector: string | undefined, options: ApplyOptions) => {
      const client = await PolicyClient.open(options, session);
      const earlier = await client.version(selector ?? "previous");
      const { text, version } = earlier;
      const server = options.server === undefined ? "" : ` --server ${options.server}`;
      const hint = `look at the policy, which may have changed; repeat this only with the version: meridian policy rollback ${selectorOf(earlier)}${server}`;
      const json = { version: selector, ifRevision: client.state.revision };
      const send = async () =>
        await withRetryHint(hint, client.api.request(POLICIES_API.rollback, { json }, session.signal));
      await confirmAndApply(client, { text, question: `Go back to version ${version}?`, send }, options, session);
    });
}

async function confirmAndApply(
  client: PolicyClient,
  { text, question, send }: PolicyChange,
  options: ApplyOptions,
  session: Session,
): Promise<void> {
  if (options.quiet !== true) session.err.write(`${policyPlanText(await client.plan(text))}\n`);
  for (const loser of client.state.conflicts) {
    note(session, options.quiet, `this also replaces the conflicting version ${safeText(selectorOf(loser))}`);
  }
  await confirm(session, question, options.yes);

  const value = await send();
  const outcome = value.changed ? "applied" : "is in force already";
  await printResult(session, options.format, { value, text: `policy version ${value.version} ${outcome}\n` });
  if (options.quiet === true) session.err.write([...warningsText(value), ...removedText(value)].join(""));
  if (value.pending.length > 0) {
    session.err.write(`! not confirmed by ${safeText(value.pending.join(", "))}: it applies there once it arrives\n`);
  }
}
