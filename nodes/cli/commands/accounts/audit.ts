import { ACCOUNTS_API } from "../../../../shared/api/accounts.ts";
import type { CliCommand, ServerOptions } from "../../options.ts";
import { printCall } from "../../remote/find-server.ts";
import { note } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { formatTable, safeText } from "../../terminal/table.ts";
import { tokenSubjectColumn } from "../../terminal/token-subject-column.ts";
import { apiCommand } from "./api-command.ts";

type AuditOptions = ServerOptions & {
  readonly limit: string;
  readonly after?: string;
  readonly action?: string;
  readonly actor?: string;
  readonly account?: string;
  readonly repository?: string;
  readonly images: boolean;
};

export function define(program: CliCommand, session: Session): void {
  apiCommand(
    program,
    "audit",
    "Show administrative changes, image deletes and rollbacks, backups and failed logins, newest first.",
  )
    .option("-n, --limit <count>", "number of entries", "100")
    .option("--after <id>", "continue where an earlier page ended")
    .option("--action <action>", "only this action, such as image.delete, or its kind, such as image")
    .option("--actor <name>", "only what this account did")
    .option("--account <name>", "only entries about this account, or group:NAME")
    .option("--repository <glob>", "only entries about these repositories, and their grants")
    .option("--no-images", "exclude deletes, undeletes and rollbacks of images")
    .examples([
      ["meridian audit -n 20", "the last 20 changes"],
      ["meridian audit --account alice", "who added alice, and granted her what"],
      ["meridian audit --repository 'team-a/**'", "a team's deletes, rollbacks and grants"],
    ])
    .action(async (options: AuditOptions) => {
      const about = { account: options.account, repository: options.repository };
      const filter = {
        action: options.action,
        actor: options.actor,
        ...about,
        images: options.images ? undefined : "false",
      } as const;
      const call = [ACCOUNTS_API.audit, { query: { n: options.limit, last: options.after, ...filter } }] as const;
      const { next } = await printCall(session, options, call, ({ entries }) =>
        formatTable(
          ["WHEN", "NODE", "ACTOR", "ACTION", "SUBJECT", "DETAIL", ...tokenSubjectColumn(entries)],
          entries.map(({ at, node, actor, action, subject, detail = "", tokenSubject = "" }) => [
            at,
            node,
            actor,
            action,
            subject,
            detail,
            tokenSubject,
          ]),
        ),
      );
      if (next !== undefined) note(session, options.quiet, `for older entries add --after ${safeText(next)}`);
    });
}
