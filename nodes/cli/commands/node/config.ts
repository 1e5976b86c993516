import type { Command } from "commander";
import { configJsonSchema, type NodeConfig, serializeConfig } from "../../../../shared/config/config.ts";
import { certificateWarnings } from "../../config/certificate-warnings.ts";
import { invalidConfigError, loadConfig } from "../../config/load-config.ts";
import { expectNoMisplacedData } from "../../config/misplaced-data.ts";
import { examples, type OutputOptions, withOutputOptions } from "../../options.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { note, printResult } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { defineBalancer } from "./config-balancer.ts";
import { defineClient } from "./config-client.ts";
import { defineMigrate } from "./config-migrate.ts";

export function define(program: Command, session: Session): void {
  const config = program
    .command("config")
    .description("Check or print a node's configuration, or print a client's or a proxy's.")
    .addHelpText("after", examples([["meridian config check node.yaml", "every error, with its line"]]));
  defineCheck(config, session);
  defineSchema(config, session);
  definePrint(config, session);
  defineMigrate(config, session);
  defineClient(config, session);
  defineBalancer(config, session);
}

function defineCheck(config: Command, session: Session): void {
  withOutputOptions(config.command("check").argument("<file>"))
    .description(
      "Check this file, the environment, and the files and directories that it names, as the node's start does. Run it as the node's user.",
    )
    .option("--elsewhere", "the node runs on another machine: do not require its files, directories and addresses")
    .addHelpText(
      "after",
      examples([
        ["meridian config check node.yaml", "exit code 1 and every error, with its line"],
        ["meridian config check node.yaml --elsewhere", "in CI, or on your workstation"],
      ]),
    )
    .action(async (file: string, { format, quiet, elsewhere }: OutputOptions & { readonly elsewhere?: true }) => {
      const { config: checked, warnings: keyWarnings, mistakes } = await loadConfig(file, session.environment);
      if (mistakes.length > 0) throw invalidConfigError(mistakes);
      if (elsewhere !== true) await expectCanStart(file, checked);
      const warnings = [...keyWarnings, ...(await certificateWarnings(checked))];
      for (const warning of warnings) note(session, quiet, `warning: ${warning}`);
      const value = { file, valid: true, node: checked.node, region: checked.region, warnings };
      await printResult(session, format, {
        value,
        text: `${file}: valid, for node ${checked.node} in region ${checked.region}\n`,
      });
    });
}

/** @throws {CliError} */
async function expectCanStart(file: string, config: NodeConfig): Promise<void> {
  expectNoMisplacedData(file, config.data);
  // The other commands of `config` need none of the server's modules.
  const { findStartFailures } = await import("../../../server/check-start.ts");
  const lines = (await findStartFailures(config)).map(({ failure: { what, where, hint } }) => {
    const place = where === undefined || what.includes(where) ? "" : ` (${where})`;
    return `\n  ${what}${place}; ${hint}`;
  });
  if (lines.length === 0) return;
  throw new CliError({
    exitCode: EXIT.failed,
    what: `the node would not start${lines.join("")}`,
    where: file,
    hint: "check as the node's user, with its environment; if it runs on another machine, add --elsewhere",
  });
}

function defineSchema(config: Command, session: Session): void {
  withOutputOptions(config.command("schema"))
    .description("Print the JSON Schema of a configuration, for editors.")
    .addHelpText(
      "after",
      examples([["meridian config schema > meridian.schema.json", "for completion in your editor"]]),
    )
    .action(async ({ format }: OutputOptions) => {
      const value = configJsonSchema();
      await printResult(session, format, { value, text: `${JSON.stringify(value, undefined, 2)}\n` });
    });
}

function definePrint(config: Command, session: Session): void {
  withOutputOptions(config.command("print").argument("[file]"))
    .description(
      "Print the configuration that a node would use: FILE, else MERIDIAN_CONFIG, with defaults and environment variables applied.",
    )
    .addHelpText(
      "after",
      examples([
        ["meridian config print node.yaml", "as YAML"],
        ["MERIDIAN_REGION=us meridian config print", "defaults and environment variables only"],
      ]),
    )
    .action(async (file: string | undefined, { format, quiet }: OutputOptions) => {
      const { config: loaded, warnings } = await loadConfig(file, session.environment);
      for (const warning of warnings) note(session, quiet, `warning: ${warning}`);
      const value = serializeConfig(loaded);
      const { stringify } = await import("yaml");
      await printResult(session, format, { value, text: stringify(value) });
    });
}
