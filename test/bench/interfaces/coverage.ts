/** Compares the calls with the command tree and the OpenAPI document, so that a new command or route is not missed. */
import { PassThrough } from "node:stream";
import { COMMANDS } from "../../../nodes/cli/commands.ts";
import { CliCommand } from "../../../nodes/cli/options.ts";
import { API_PREFIX } from "../../../shared/api/endpoint.ts";

/** Returns the commands that have no subcommands, such as `policy plan`. */
export async function commandNames(): Promise<readonly string[]> {
  const program = new CliCommand("meridian");
  const out = { write: () => undefined, isTerminal: false, columns: 100 };
  const session = { out, err: out, input: new PassThrough(), environment: {}, signal: AbortSignal.abort() };
  for (const { load } of COMMANDS) (await load()).define(program, session);
  return program.commands.flatMap(leavesOf);
}

function leavesOf(command: CliCommand): readonly string[] {
  if (command.commands.length === 0) return [command.name()];
  return command.commands.flatMap(leavesOf).map((name) => `${command.name()} ${name}`);
}

/** Returns names such as `GET repositories/{name}/tags`. */
export function routeNames(openApi: string): readonly string[] {
  const { paths }: { readonly paths: Readonly<Record<string, object>> } = JSON.parse(openApi);
  return Object.entries(paths).flatMap(([path, methods]) =>
    "get" in methods ? `GET ${path.replace(`${API_PREFIX}/`, "")}` : [],
  );
}

/** @throws when one of `names` is neither timed nor excused, or an excuse is for nothing that exists. */
export function expectCovered(names: readonly string[], timed: readonly string[], excused: readonly string[]): void {
  const problems = [
    ...names
      .filter((name) => !timed.some((text) => begins(text, name)) && !excused.some((excuse) => begins(name, excuse)))
      .map((name) => `\`${name}\` is neither timed nor excused`),
    ...excused
      .filter((excuse) => !names.some((name) => begins(name, excuse)))
      .map((excuse) => `\`${excuse}\` is excused, but does not exist`),
  ];
  if (problems.length > 0) throw new Error(`test/bench/interfaces/calls.ts: ${problems.join("; ")}`);
}

/** Only whole words and whole paths count: `tags` is no call of `tag`, nor `GET gc/plan` one of `GET gc`. */
function begins(text: string, name: string): boolean {
  return text === name || text.startsWith(`${name} `) || text.startsWith(`${name}?`);
}
