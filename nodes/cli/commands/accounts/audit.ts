import { ACCOUNTS_API } from "../../../../shared/api/accounts.ts";
import type { CliCommand, ServerOptions } from "../../options.ts";
import { printCall } from "../../remote/find-server.ts";
import { note } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { formatTable, safeText } from "../../terminal/table.ts";
import { apiCommand } from "./api-command.ts";

export function define(program: CliCommand, session: Session): void {
  apiCommand(
    program,
    "audit",
    "Show changes of accounts, rights, the policy and members, and backups, purges and failed logins, newest first.",
  )
    .option("-n, --limit <count>", "number of entries", "100")
    .option("--after <id>", "continue where an earlier page ended")
    .examples([["meridian audit -n 20", "the last 20 changes"]])
    .action(async (options: ServerOptions & { readonly limit: string; readonly after?: string }) => {
      const call = [ACCOUNTS_API.audit, { query: { n: options.limit, last: options.after } }] as const;
      const { next } = await printCall(session, options, call, ({ entries }) =>
        formatTable(
          ["WHEN", "NODE", "ACTOR", "ACTION", "SUBJECT", "DETAIL"],
          entries.map(({ at, node, actor, action, subject, detail = "" }) => [
            at,
            node,
            actor,
            action,
            subject,
            detail,
          ]),
        ),
      );
      if (next !== undefined) note(session, options.quiet, `for older entries add --after ${safeText(next)}`);
    });
}
