/** The files of `--settings`: further keys for the configuration that `init` or `join` writes. */
import { homedir } from "node:os";
import { isAbsolute } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { parse, parseDocument } from "yaml";
import { type NodeConfig, parseNodeConfig } from "../../../shared/config/config.ts";
import { expandHome } from "../../../shared/config/environment.ts";
import { CONFIG_SCHEMA } from "../../../shared/config/sections.ts";
import { isJsonArray, isJsonObject, type JsonObject } from "../../../shared/encoding/json.ts";
import { invariant } from "../../../shared/invariant.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { normalize } from "../../../shared/yaml/normalize.ts";
import { formatDiagnostic, type KeyPath, type Problem } from "../../../shared/yaml/problem.ts";
import { parseYaml, type YamlDocument } from "../../../shared/yaml/read-yaml.ts";
import { leavesOf, valueAt } from "../../../shared/yaml/schema-keys.ts";
import { readSecretFile } from "../../platform/files/secret-file.ts";
import { readYamlSource } from "../config/read-source.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";
import { warn } from "../terminal/output.ts";
import type { Session } from "../terminal/session.ts";
import { HIDDEN } from "./service-runtime.ts";

type SetupCommand = "init" | "join";

/** The settings of all files, merged. */
export type SettingsFile = {
  readonly value: JsonObject;
  /** The files' paths, for a message. */
  readonly path: string;
  readonly command: SetupCommand;
  /** Formats a problem with the file and the line that it comes from. */
  readonly describe: (problem: Problem) => string;
};

type SourceFile = Pick<YamlDocument<JsonObject>, "value" | "locate"> & { readonly path: string };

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

/** @throws {CliError} unless each file is a YAML mapping. Their keys are checked by `checkSettings`. */
export async function readSettings(paths: readonly string[], command: SetupCommand): Promise<SettingsFile> {
  const files: SourceFile[] = [];
  for (const path of paths) files.push(await readSourceFile(path, command));
  const merged = files.map((file) => file.value).reduce(mergeSettings);
  const value = expandHome(normalize(CONFIG_SCHEMA, merged), homedir);
  invariant(isJsonObject(value), "a normalized mapping is a mapping");
  return { value, path: paths.join(" and "), command, describe: (problem) => describeIn(files, problem) };
}

async function readSourceFile(path: string, command: SetupCommand): Promise<SourceFile> {
  const document = parseYaml(await readYamlSource(path));
  if (document.kind === "invalid") {
    const mistakes = document.mistakes.map((mistake) => formatDiagnostic(path, mistake));
    throw settingsError(command, mistakes);
  }
  const value = document.value ?? {};
  if (isJsonObject(value)) return { path, value, locate: document.locate };
  throw settingsError(command, [`${path}: the document must be a mapping of keys to values`]);
}

/** Merges as Helm does with files of values: sections key by key, `null` drops a key, and all else is replaced. */
function mergeSettings(earlier: JsonObject, later: JsonObject): JsonObject {
  const merged = new Map(Object.entries(earlier));
  for (const [key, value] of Object.entries(later)) {
    const old = merged.get(key);
    if (value === null && old !== undefined) merged.delete(key);
    else if (isSection(key, value) && isJsonObject(old)) merged.set(key, mergeSettings(old, value));
    else merged.set(key, value);
  }
  return Object.fromEntries(merged);
}

/** `auth.sso.require` is one value: merging it would keep claims that the file has dropped. */
function isSection(key: string, value: unknown): value is JsonObject {
  return isJsonObject(value) && key !== "require";
}

/** Blames the last file that has the problem's key, or else its nearest parent. */
function describeIn(files: readonly SourceFile[], problem: Problem): string {
  const keys = problem.path.map(String);
  for (let depth = keys.length; ; depth -= 1) {
    const file = files.findLast(({ value }) => valueAt(value, keys.slice(0, depth)) !== undefined);
    if (file !== undefined) return formatDiagnostic(file.path, file.locate(problem));
  }
}

/** A copy of another node's configuration has that node's address. It is no mistake if it is a load balancer's. */
export function warnOfOtherAddress(text: string, settings: SettingsFile | undefined, session: Session): void {
  const path = ["advertise", "registry"];
  const [own, given] = [valueAt(parse(text), path), valueAt(settings?.value, path)];
  if (settings === undefined || typeof given !== "string" || typeof own !== "string" || given === own) return;
  const message = `is ${given}, but this node is at ${own}; remove the key if that is another node's address`;
  warn(session, settings.describe({ path, message }));
}

/** Returns the configuration `text` with the keys of `settings`. A list is replaced; other keys and comments stay. */
export function withSettings(text: string, settings: SettingsFile | undefined): string {
  if (settings === undefined) return text;
  const document = parseDocument(text);
  const merge = (mapping: JsonObject, path: readonly string[]): void => {
    for (const [key, value] of Object.entries(mapping)) {
      if (isSection(key, value) && isJsonObject(valueAt(document.toJS(), [...path, key]))) merge(value, [...path, key]);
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
  throw settingsError(settings.command, problems.map(settings.describe));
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

function settingsError(command: SetupCommand, mistakes: readonly string[]): CliError {
  const lines = mistakes.map((mistake) => `\n  ${mistake}`);
  return new CliError({
    exitCode: EXIT.usage,
    what: `the settings cannot be used${lines.join("")}`,
    where: undefined,
    hint: `correct the file and repeat the command${command === "join" ? "; the token is still valid" : ""}`,
  });
}
