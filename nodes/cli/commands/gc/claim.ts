import type { ClaimResult } from "../../../../shared/api/claim.ts";
import { GC_API } from "../../../../shared/api/gc.ts";
import { type CliCommand, type ConfirmOptions, nodeOf, serverCommand } from "../../options.ts";
import { findServer } from "../../remote/find-server.ts";
import { usageError } from "../../terminal/cli-error.ts";
import { printResult } from "../../terminal/output.ts";
import { confirm, willAsk } from "../../terminal/prompt.ts";
import type { Session } from "../../terminal/session.ts";
import { safeText } from "../../terminal/table.ts";

type ClaimOptions = ConfirmOptions & { readonly deleteUnknown?: true };

export function defineClaim(gc: CliCommand, session: Session): void {
  serverCommand(gc, "claim")
    .description("Make a node the owner of its prefix in the bucket, when the node that used it is gone for good.")
    .argument("<node>", "the node that is to own it", nodeOf)
    .option("--delete-unknown", "also collect the objects there that this cluster does not know")
    .option("-y, --yes", "skip the confirmation prompt; a script needs it")
    .examples([["meridian gc claim eu-1", "after a restore that is no rehearsal"]])
    .action(async (node: string, options: ClaimOptions) => {
      const client = await findServer({ ...options, node }, session);
      const deleteUnknown = options.deleteUnknown === true;
      const plan = planOf(
        await client.request(GC_API.claim, { json: { dryRun: true } }, session.signal),
        deleteUnknown,
      );
      if (plan !== "") {
        if (options.yes !== true && !willAsk(session, options.yes)) {
          throw usageError(`a claim needs consent: ${plan.trim()}`, "add --yes");
        }
        await confirm(session, `Claim it for ${node} at ${client.host}?`, options.yes, plan);
      }
      const result = await client.request(GC_API.claim, { json: { deleteUnknown } }, session.signal);
      const text = safeText(`${result.node} owns ${result.location ?? "the blobs on its disk"}`);
      await printResult(session, options.format, { value: result, text: `${text}\n` });
    });
}

/** Returns what the claim would change; nothing if the node is the owner already. */
function planOf({ node, location, wasOwner, wasRestored }: ClaimResult, deletesUnknown: boolean): string {
  const lines = [
    !wasOwner && `${node} will delete layers in ${location}. Any other node that uses this prefix may lose its images.`,
    wasRestored && "This restored cluster will take the place of the original, also in the other members' prefixes.",
    deletesUnknown &&
      location !== undefined &&
      `Objects in ${location} that this cluster does not know will be deleted.`,
  ];
  return lines.map((line) => (line === false ? "" : `${safeText(line)}\n`)).join("");
}
