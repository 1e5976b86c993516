import type { Command } from "commander";
import { CLUSTER_API } from "../../../../shared/api/cluster.ts";

import { examples, type ServerOptions, withHttpOptions, withNodeOptions, withOutputOptions } from "../../options.ts";
import { findServer } from "../../remote/find-server.ts";
import { printResult } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";

export function define(program: Command, session: Session): void {
  withNodeOptions(withHttpOptions(withOutputOptions(program.command("release"))))
    .description(
      "Merge the changes of an origin that one node holds back, once you know why it does. Repeat on every node that lists it.",
    )
    .argument("<origin>", "as meridian status shows it")
    .addHelpText("after", examples([["meridian release 01a00cc2937126aa --node us-1", "on us-1 only"]]))
    .action(async (origin: string, options: ServerOptions) => {
      const client = await findServer(options, session);
      const released = await client.request(CLUSTER_API.release, { json: { origin } }, session.signal);
      await printResult(session, options.format, {
        value: released,
        text: `${released.node} merges the changes of ${released.origin} again\n`,
      });
    });
}
