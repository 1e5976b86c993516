import type { Command } from "commander";
import { ACCOUNTS_API } from "../../../../shared/api/accounts.ts";
import type { InputOf, JsonEndpoint, ResponseOf } from "../../../../shared/api/endpoint.ts";
import { examples, type ServerOptions, withHttpOptions, withOutputOptions, withServerOption } from "../../options.ts";
import { findServer } from "../../remote/find-server.ts";
import { printResult } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { formatTable } from "../../terminal/table.ts";

/** Adds a subcommand that talks to a node. */
export function apiCommand(parent: Command, usage: string, description: string): Command {
  return withServerOption(withHttpOptions(withOutputOptions(parent.command(usage)))).description(description);
}

/** Makes one API call and prints the response. `textOf` renders it for the table format. */
export async function printCall<Of extends JsonEndpoint>(
  session: Session,
  options: ServerOptions,
  [endpoint, input]: readonly [Of, NoInfer<InputOf<Of>>],
  textOf: (value: ResponseOf<Of>) => string,
): Promise<ResponseOf<Of>> {
  const value = await (await findServer(options, session)).request<Of>(endpoint, input, session.signal);
  await printResult(session, options.format, { value, text: textOf(value) });
  return value;
}

/** Adds all examples to the help of `parent`, and each subcommand's examples to its own help. */
export function addExamples(parent: Command, lines: Parameters<typeof examples>[0]): void {
  parent.addHelpText("after", examples(lines));
  for (const command of parent.commands) {
    command.addHelpText("after", examples(lines.filter(([line]) => line.split(" ")[2] === command.name())));
  }
}

export function tableOf(titles: readonly string[], rows: readonly (readonly string[])[]): string {
  return formatTable(
    titles.map((title) => ({ title })),
    rows,
  );
}

export function defineRemove(parent: Command, session: Session): void {
  const kind = parent.name();
  apiCommand(parent, "rm <name>", `Remove a ${kind}, with its grants and tokens.`).action(
    async (name: string, options: ServerOptions) => {
      const endpoint = kind === "user" ? ACCOUNTS_API.removeUser : ACCOUNTS_API.removeRobot;
      await printCall(session, options, [endpoint, { params: { account: name } }], () => `removed ${name}\n`);
    },
  );
}
