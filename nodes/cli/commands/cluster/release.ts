import { CLUSTER_API } from "../../../../shared/api/cluster.ts";

import { type CliCommand, type ConfirmOptions, httpCommand, withNodeOptions } from "../../options.ts";
import { printCall } from "../../remote/find-server.ts";
import { confirm } from "../../terminal/prompt.ts";
import type { Session } from "../../terminal/session.ts";

export function define(program: CliCommand, session: Session): void {
  withNodeOptions(httpCommand(program, "release"))
    .description(
      "Make a node apply the replicated changes that it holds back, because their writer has sent two different histories. First remove the cause that meridian status shows, and repeat this on every node that lists the origin.",
    )
    .argument("<origin>", "the writer of the changes, as meridian status shows it")
    .yesOption()
    .examples([["meridian release 01a00cc2937126aa --node us-1", "on us-1 only"]])
    .action(async (origin: string, options: ConfirmOptions) => {
      await confirm(session, `Merge the changes of ${origin}? This cannot be undone.`, options.yes);
      const call = [CLUSTER_API.release, { json: { origin } }] as const;
      await printCall(session, options, call, (done) => `${done.node} merges the changes of ${done.origin} again\n`);
    });
}
