import { RegistryClient } from "../../../platform/registry-client/registry-client.ts";
import { type CliCommand, type ServerOptions, serverCommand } from "../../options.ts";
import { readCatalog } from "../../remote/catalog.ts";
import { httpClientFor, resolveServer } from "../../remote/connect.ts";
import { printResult } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { formatLines } from "../../terminal/table.ts";

export function define(program: CliCommand, session: Session): void {
  serverCommand(program, "repos [host]")
    .description("List the repositories of a registry that you may pull from, one per line.")
    .examples([
      ["meridian repos", "at the default server"],
      ["meridian repos old.example.com", "any registry that has a catalogue"],
    ])
    .action(async (host: string | undefined, options: ServerOptions) => {
      const base = await resolveServer(host ?? options.server, options, session);
      const client = new RegistryClient(base, httpClientFor(options, session));
      const repositories = await readCatalog(client, session.signal);
      const text = formatLines(repositories);
      await printResult(session, options.format, { value: { registry: base.host, repositories }, text });
    });
}
