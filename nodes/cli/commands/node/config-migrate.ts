import { type Command, Option } from "commander";

import { parseJwks } from "../../../../shared/auth/jwks.ts";
import type { IssuerKey } from "../../../../shared/auth/oidc-rule.ts";
import { type MigratedSecret, migrate, type NodeFile } from "../../../../shared/config/superseded/migrate.ts";
import { messageOf } from "../../../../shared/oci/errors.ts";
import { readSecretFile } from "../../../platform/files/secret-file.ts";
import { loadConfig } from "../../config/load-config.ts";
import { examples, type OutputOptions, withOutputOptions } from "../../options.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { note, printResult, warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { shellWord } from "../../terminal/shell-word.ts";

const HEADINGS = {
  secrets: "Run these as a cluster administrator:",
  access: "Add this to your access file, and apply it:",
  policy: "Add this to your policy, and apply it:",
} as const;
const PARTS = ["secrets", "access", "policy"] as const;

type Options = OutputOptions & { readonly only?: (typeof PARTS)[number] };

export function defineMigrate(config: Command, session: Session): void {
  withOutputOptions(config.command("migrate").argument("<file...>", "the configuration of every node"))
    .description(
      "Print the nodes' auth.oidc, auth.sso and webhooks as sections of the access file and the policy, with the commands that set their secrets. It changes nothing.",
    )
    .addOption(new Option("--only <part>", "print one part, without its heading").choices(PARTS))
    .addHelpText(
      "after",
      examples([
        ["meridian config migrate eu-1.yaml us-1.yaml", "all three parts"],
        ["meridian config migrate *.yaml --only policy >> policy.yml", "adds the webhooks to your policy"],
      ]),
    )
    .action(async (files: readonly string[], options: Options) => await printMigration(session, files, options));
}

async function printMigration(session: Session, files: readonly string[], { format, quiet, only }: Options) {
  const nodes = await Array.fromAsync(new Set(files), async (file) => {
    const { config } = await loadConfig(file, session.environment);
    return { file, config };
  });
  const keys = await readIssuerKeys(nodes);
  const { secrets, access, policy, warnings, conflicts } = migrate(nodes, (path) => keys.get(path) ?? []);
  const { stringify } = await import("yaml");
  const yamlOf = (sections: object): string =>
    Object.keys(sections).length === 0 ? "" : stringify(sections, { lineWidth: 0, aliasDuplicateObjects: false });
  const parts = { secrets: secrets.map(commandOf), access, policy };
  const texts = {
    secrets: parts.secrets.map((line) => `${line}\n`).join(""),
    access: yamlOf(access),
    policy: yamlOf(policy),
  };
  const all = PARTS.filter((part) => texts[part] !== "").map((part) => `# ${HEADINGS[part]}\n${texts[part]}`);
  const whole = { value: { ...parts, warnings, conflicts }, text: all.join("\n") };
  await printResult(session, format, only === undefined ? whole : { value: parts[only], text: texts[only] });

  for (const warning of warnings) warn(session, warning);
  if (conflicts.length > 0) {
    throw new CliError({
      exitCode: EXIT.conflict,
      what: `the nodes differ, so this is left out${conflicts.map((line) => `\n  ${line}`).join("")}`,
      where: undefined,
      hint: "decide which settings are right, write them into your copies of the files, and run the command again",
    });
  }
  if (all.length === 0) note(session, quiet, "nothing to move: no file has auth.oidc, auth.sso or webhooks");
}

/** The command of a file's secret does not show the value, and so works where the file is. */
function commandOf(secret: MigratedSecret): string {
  const set = `meridian secret set ${secret.name}`;
  if ("value" in secret) return `printf %s ${shellWord(secret.value)} | ${set}`;
  const [path = "", ...others] = secret.paths;
  const check = others.length === 0 ? "" : `; check that ${JSON.stringify(others)} of the other nodes are the same`;
  return `${set} < ${shellWord(path)} # on the machine of ${JSON.stringify(secret.of)}${check}`;
}

/** @throws {CliError} */
async function readIssuerKeys(nodes: readonly NodeFile[]): Promise<ReadonlyMap<string, readonly IssuerKey[]>> {
  const keys = new Map<string, readonly IssuerKey[]>();
  for (const { file, config } of nodes) {
    for (const path of config.auth?.oidc?.flatMap(({ jwksFile }) => jwksFile ?? []) ?? []) {
      try {
        keys.set(path, parseJwks(await readSecretFile(path)).keys);
      } catch (cause) {
        throw new CliError({
          exitCode: EXIT.failed,
          what: `cannot use the jwksFile of auth.oidc: ${messageOf(cause)}`,
          where: file,
          hint: "copy the key set from the node to this machine, and name it in your copy of the configuration",
        });
      }
    }
  }
  return keys;
}
