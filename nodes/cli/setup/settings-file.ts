/** The file of `--settings`: further keys for the configuration that `init` or `join` writes. */
import { homedir } from "node:os";
import { isAbsolute } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { parse, parseDocument } from "yaml";
import { type NodeConfig, parseNodeConfig } from "../../../shared/config/config.ts";
import { expandHome } from "../../../shared/config/environment.ts";
import { CONFIG_SCHEMA } from "../../../shared/config/sections.ts";
import { isJsonArray, isJsonObject, type JsonObject } from "../../../shared/encoding/json.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { normalize } from "../../../shared/yaml/normalize.ts";
import { type Diagnostic, formatDiagnostic, type KeyPath, type Problem } from "../../../shared/yaml/problem.ts";
import { parseYaml, type YamlDocument } from "../../../shared/yaml/read-yaml.ts";
import { leavesOf, valueAt } from "../../../shared/yaml/schema-keys.ts";
import { readSecretFile } from "../../platform/files/secret-file.ts";
import { readYamlSource } from "../config/read-source.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";
import { HIDDEN } from "./service-runtime.ts";

type SetupCommand = "init" | "join";

export type SettingsFile = Pick<YamlDocument<JsonObject>, "value" | "locate"> & {
  readonly path: string;
  readonly command: SetupCommand;
};

type KeySources = readonly (readonly [keys: RegExp, source: string])[];

const SHARED_OPTIONS: KeySources = [
  [/^(?:joinFile|peers\.tls\.(?:ca|cert|key)File)$/, "--dir"],
  [/^data$/, "--data"],
  [/^listen\.(?:registry|peer)$/, "--ports"],
  [/^tls\.\w+File$/, "--cert and --key"],
];

/** The keys that must match the node's certificate, files and checked ports, and where each command takes them from. */
const RESERVED_KEYS: Readonly<Record<SetupCommand, KeySources>> = {
  init: [
    [/^node$/, "--node"],
    [/^region$/, "--region"],
    [/^advertise\.peer$/, "--host"],
    [/^advertise\.shared$/, "--shared"],
    [/^(?:auth\.initialPasswordFile|peers\.tls\.caKeyFile)$/, "--dir"],
    ...SHARED_OPTIONS,
  ],
  join: [[/^(?:node|region|cluster|advertise\.peer|auth\.required)$/, "the invitation"], ...SHARED_OPTIONS],
};

/** @throws {CliError} unless the file is a YAML mapping. Its keys are checked by `checkSettings`. */
export async function readSettings(path: string, command: SetupCommand): Promise<SettingsFile> {
  const document = parseYaml(await readYamlSource(path));
  if (document.kind === "invalid") throw settingsError({ path, command }, document.mistakes);
  const value = expandHome(normalize(CONFIG_SCHEMA, document.value ?? {}), homedir);
  if (isJsonObject(value)) return { path, command, value, locate: document.locate };
  const message = "the document must be a mapping of keys to values";
  throw settingsError({ path, command }, [{ line: undefined, message }]);
}

/** Returns the configuration `text` with the keys of `settings`. A list is replaced; other keys and comments stay. */
export function withSettings(text: string, settings: SettingsFile | undefined): string {
  if (settings === undefined) return text;
  const document = parseDocument(text);
  const merge = (mapping: JsonObject, path: readonly string[]): void => {
    for (const [key, value] of Object.entries(mapping)) {
      const isSection = isJsonObject(value) && isJsonObject(valueAt(document.toJS(), [...path, key]));
      // `auth.sso.require` is one value: merging it would keep claims that the file has dropped.
      if (isSection && key !== "require") merge(value, [...path, key]);
      else document.setIn([...path, key], document.createNode(value));
    }
  };
  merge(settings.value, []);
  return document.toString();
}

/** Returns the configuration that `text` and the settings give together. @throws {CliError} listing the mistakes. */
export async function checkSettings(text: string, settings: SettingsFile, isService: boolean): Promise<NodeConfig> {
  const parsed = parseNodeConfig(parse(withSettings(text, settings)));
  const problems = [
    ...reservedKeyProblems(parse(text), settings),
    ...(parsed.kind === "invalid" ? parsed.problems : await fileProblems(settings, isService)),
  ];
  if (parsed.kind === "valid" && problems.length === 0) return parsed.config;
  throw settingsError(settings, problems.map(settings.locate));
}

function reservedKeyProblems(written: unknown, settings: SettingsFile): readonly Problem[] {
  return leavesOf(CONFIG_SCHEMA).flatMap(({ path }) => {
    const source = sourceOf(path, settings.command);
    const value = valueAt(settings.value, path);
    if (source === undefined || value === undefined || isDeepStrictEqual(value, valueAt(written, path))) return [];
    return { path, message: `comes from ${source}; remove it here` };
  });
}

/** A node refuses to start without the files that its configuration names, and may start in any directory. */
async function fileProblems(settings: SettingsFile, isService: boolean): Promise<readonly Problem[]> {
  const problems: Problem[] = [];
  for (const [path, file] of filesIn(settings.value, [])) {
    if (sourceOf(path, settings.command) !== undefined) continue;
    const report = (message: string): void => void problems.push({ path, message });
    if (!isAbsolute(file)) report("must be an absolute path");
    else if (isService && HIDDEN.test(file)) report("is in a home or temporary directory, hidden from the service");
    else await readSecretFile(file).catch((cause: unknown) => report(`cannot be read: ${messageOf(cause)}`));
  }
  return problems;
}

function* filesIn(value: unknown, path: KeyPath): Generator<readonly [KeyPath, string]> {
  if (typeof value === "string" && String(path.at(-1)).endsWith("File")) yield [path, value];
  if (isJsonArray(value)) for (const [index, item] of value.entries()) yield* filesIn(item, [...path, index]);
  if (isJsonObject(value)) for (const [key, inner] of Object.entries(value)) yield* filesIn(inner, [...path, key]);
}

function sourceOf(path: KeyPath, command: SetupCommand): string | undefined {
  return RESERVED_KEYS[command].find(([pattern]) => pattern.test(path.join(".")))?.[1];
}

function settingsError(
  { path, command }: Pick<SettingsFile, "path" | "command">,
  mistakes: readonly Diagnostic[],
): CliError {
  const lines = mistakes.map((mistake) => `\n  ${formatDiagnostic(path, mistake)}`);
  return new CliError({
    exitCode: EXIT.usage,
    what: `the settings cannot be used${lines.join("")}`,
    where: undefined,
    hint: `correct the file and repeat the command${command === "join" ? "; the token is still valid" : ""}`,
  });
}
