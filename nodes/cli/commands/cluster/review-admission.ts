/** `members admit NODE --dry-run`. */
import { CLUSTER_API } from "../../../../shared/api/cluster.ts";
import type { ServerOptions } from "../../options.ts";
import { findServer } from "../../remote/find-server.ts";
import { note, printResult } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { formatTable } from "../../terminal/table.ts";

const COLUMNS = ["TIME", "BY", "ACTION", "SUBJECT", "DETAIL"].map((title) => ({ title }));

export async function reviewAdmission(node: string, options: ServerOptions, session: Session): Promise<void> {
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
  await printResult(session, options.format, { value, text: formatTable(COLUMNS, rows) + rest });
  note(session, options.quiet, "nothing was admitted; admitted changes can replace tags, even immutable ones");
}
