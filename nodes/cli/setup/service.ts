/** `meridian service`. */
import { type CliCommand, type OutputOptions, withOutputOptions } from "../options.ts";
import { printResult } from "../terminal/output.ts";
import { confirm } from "../terminal/prompt.ts";
import type { Session } from "../terminal/session.ts";
import { expectInstalled, removeService, UNIT, updateService } from "./systemd.ts";

export function define(program: CliCommand, session: Session): void {
  const service = program
    .command("service")
    .description("Update or remove this machine's systemd service. Needs root.")
    .examples([["meridian service update", "after installing a release"]]);
  withOutputOptions(service.command("update"))
    .description(
      "Move the service to this installation, its Node and its start settings. The next start needs no network.",
    )
    .examples([["meridian service update", "then systemctl restart meridian"]])
    .action(async ({ format }: OutputOptions) => {
      await expectInstalled();
      await updateService(session.environment);
      const text = "the service is updated; systemctl restart meridian applies it\n";
      await printResult(session, format, { value: { unit: UNIT }, text });
    });
  withOutputOptions(service.command("remove"))
    .description("Stop the node, and remove its unit with all drop-ins. The configuration, keys and data stay.")
    .yesOption()
    .examples([["meridian service remove", "before npm uninstall"]])
    .action(async ({ format, yes }: OutputOptions & { readonly yes?: true }) => {
      await expectInstalled();
      await confirm(session, `Stop the node, and delete ${UNIT} with all its drop-ins, including your own?`, yes);
      await removeService();
      const text = "the service is removed; its configuration, keys and data are kept\n";
      await printResult(session, format, { value: { unit: UNIT }, text });
    });
}
