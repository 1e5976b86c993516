/**
 * Loads a node's configuration from a YAML file and the environment, and maps each validation error to the line or
 * environment variable that caused it.
 */
import { homedir } from "node:os";

import { type NodeConfig, parseNodeConfig } from "../../../shared/config/config.ts";
import { applyEnvironment, expandHome } from "../../../shared/config/environment.ts";
import { ownerlessRuleProblems } from "../../../shared/config/superseded/oidc.ts";
import { configWarnings } from "../../../shared/config/warnings.ts";
import { describeProblem, formatDiagnostic, type Problem } from "../../../shared/yaml/problem.ts";
import { parseYaml, type YamlDocument } from "../../../shared/yaml/read-yaml.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";
import { getEnv, type Session } from "../terminal/session.ts";
import { readYamlSource } from "./read-source.ts";

type ConfigFile = YamlDocument<unknown> & { readonly path: string };

export type LoadedConfig = {
  readonly config: NodeConfig;
  /** The file that was read, if any. */
  readonly path: string | undefined;
  /** Problems that do not prevent a start, one line each. */
  readonly warnings: readonly string[];
  /** Mistakes in settings that a node ignores instead of failing to start. They are among `warnings` too. */
  readonly mistakes: readonly string[];
};

/** A command-line option that overrides the environment variable of a configuration key. */
type Flag = { readonly name: string; readonly variable: string; readonly value: string | undefined };

/** Loads `explicitPath`, else `MERIDIAN_CONFIG`, else no file. @throws {CliError} listing all problems. */
export async function loadConfig(
  explicitPath: string | undefined,
  environment: Session["environment"],
  flags: readonly Flag[] = [],
): Promise<LoadedConfig> {
  const path = explicitPath ?? getEnv(environment, "MERIDIAN_CONFIG");
  const file = path === undefined ? undefined : await readConfigFile(path);
  const given = flags.filter(({ value }) => value !== undefined);
  const overrides = Object.fromEntries(given.map((flag) => [flag.variable, flag.value]));
  const applied = applyEnvironment(file?.value, { ...environment, ...overrides });
  const sourceOf = (name: string): string => given.find((flag) => flag.variable === name)?.name ?? name;
  const parsed = parseNodeConfig(expandHome(applied.value, () => getEnv(environment, "HOME") ?? homedir()));
  const sources = new Map(applied.variables.entries().map(([key, name]) => [key, sourceOf(name)]));
  const lineOf = (problem: Problem): string => problemLine(problem, file, sources);
  if (parsed.kind === "invalid") throw invalidConfigError(parsed.problems.map(lineOf));
  const mistakes = ownerlessRuleProblems(parsed.config.auth?.oidc).map(lineOf);
  const warnings = applied.ignored
    .filter(({ variable: name }) => !CLI_VARIABLES.has(name))
    .map(
      ({ variable: name, nearest }) =>
        `${name} matches no key${nearest === undefined ? "" : `; did you mean ${nearest}?`}`,
    );
  warnings.push(...configWarnings(parsed.config), ...mistakes.map((line) => `${line}; until then the rule is ignored`));
  return { config: parsed.config, path, warnings, mistakes };
}

/** Variables that the command line reads, and that set no key of a node's configuration. */
const CLI_VARIABLES: ReadonlySet<string> = new Set([
  "MERIDIAN_CONFIG",
  "MERIDIAN_CA_FILE",
  "MERIDIAN_CONSOLE_DIR",
  "MERIDIAN_DEBUG",
  "MERIDIAN_JOBS_TOKEN_FILE",
  "MERIDIAN_LAB_STATE",
  "MERIDIAN_NO_DOWNLOAD",
  "MERIDIAN_PASSWORD_FILE",
  "MERIDIAN_SERVER",
  "MERIDIAN_USERNAME",
]);

async function readConfigFile(path: string): Promise<ConfigFile> {
  const document = parseYaml(await readYamlSource(path));
  if (document.kind === "valid") return { ...document, path };
  throw invalidConfigError(document.mistakes.map((mistake) => formatDiagnostic(path, mistake)));
}

function problemLine(problem: Problem, file: ConfigFile | undefined, variables: ReadonlyMap<string, string>): string {
  const [, name] = [...variables].find(([key]) => `${problem.path.join(".")}.`.startsWith(`${key}.`)) ?? [];
  if (name !== undefined) return `${name}: ${describeProblem(problem)}`;
  return file === undefined ? describeProblem(problem) : formatDiagnostic(file.path, file.locate(problem));
}

export function invalidConfigError(lines: readonly string[]): CliError {
  const count = lines.length === 1 ? "a mistake" : `${lines.length} mistakes`;
  return new CliError({
    exitCode: EXIT.failed,
    what: `the configuration has ${count}\n${lines.map((line) => `  ${line}`).join("\n")}`,
    where: undefined,
    hint: "meridian config schema lists every key; meridian config check FILE checks again",
  });
}
