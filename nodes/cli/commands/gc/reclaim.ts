import { GC_API } from "../../../../shared/api/gc.ts";
import type { ReclaimResult } from "../../../../shared/api/reclaim.ts";
import { formatSize } from "../../../../shared/format.ts";
import { type CliCommand, type ServerOptions, serverCommand } from "../../options.ts";
import { findServer } from "../../remote/find-server.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { printResult } from "../../terminal/output.ts";
import { createCountLine } from "../../terminal/progress.ts";
import { confirm, willAsk } from "../../terminal/prompt.ts";
import type { Session } from "../../terminal/session.ts";
import { alignRight, formatTable, safeText } from "../../terminal/table.ts";

type ReclaimOptions = ServerOptions & { readonly dryRun?: true; readonly yes?: true };

export function defineReclaim(gc: CliCommand, timeoutMs: number, session: Session): void {
  serverCommand(gc, "reclaim", timeoutMs)
    .description("Delete what a former member has left in a shared bucket. Members first copy the layers still needed.")
    .argument("<node>", "a node that has left or was evicted")
    .option("--dry-run", "only count the objects")
    .option("-y, --yes", "skip the confirmation prompt; a script needs it to delete unknown objects")
    .examples([
      ["meridian gc reclaim eu-2 --dry-run", "what eu-2 has left"],
      ["meridian gc reclaim eu-2", "exit code 6 if objects stay"],
    ])
    .action(async (node: string, options: ReclaimOptions) => {
      const client = await findServer(options, session);
      const request = async (json: { dryRun: true } | { deleteUnknown: boolean }): Promise<ReclaimResult> => {
        const call = { json: { node, ...json }, attemptsMax: 1, progress: createCountLine(session, options.quiet) };
        return await client.request(GC_API.reclaim, call, session.signal);
      };

      let result = await request({ dryRun: true });
      const { found, unknown } = result;
      const isConfirmed = options.yes === true || willAsk(session, options.yes);
      const warning =
        unknown.count === 0
          ? ""
          : `! unknown objects: ${unknown.count} (${formatSize(unknown.bytes)}). They may be garbage, or pushes to ${safeText(node)} that never replicated; to save those, admit it with its disk first.\n`;
      if (options.dryRun !== true && result.problems.length === 0) {
        const question = `Delete ${formatSize(found.bytes)} of ${safeText(node)} from the bucket? This cannot be undone.`;
        await confirm(session, question, options.yes, warning);
        result = await request({ deleteUnknown: isConfirmed && unknown.count > 0 });
      } else {
        session.err.write(warning);
      }
      await printResult(session, options.format, { value: result, text: resultText(result) });
      if (result.problems.length === 0) return;
      throw new CliError({
        exitCode: EXIT.partial,
        what: `the reclaim is not complete: ${safeText(result.problems.join("; "))}`,
        where: client.host,
        hint: `mend that and run it again${isConfirmed ? "" : " with --yes"}; meridian gc why DIGEST names the images of a layer`,
      });
    });
}

function resultText({ found, toCopy, unknown, deleted, foreign }: ReclaimResult): string {
  const totals = {
    found,
    "needed, and on no member": toCopy,
    unknown,
    deleted,
    ...(foreign.count > 0 ? { "not Meridian's, so kept": foreign } : {}),
  };
  const rows = Object.entries(totals).map(([label, { count, bytes }]) => [label, String(count), formatSize(bytes)]);
  return formatTable(["OBJECTS", alignRight("COUNT"), alignRight("SIZE")], rows);
}
