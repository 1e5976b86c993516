/** Generates the reference parts of the manual from the help texts, the configuration's schema and the metrics table. */
import { IsDefault, IsEnum, IsItemsUnsized, IsProperties } from "typebox/schema";

import { COMMANDS } from "../../../nodes/cli/commands.ts";
import { METRICS } from "../../../shared/api/metrics.ts";
import { CONFIG_SCHEMA } from "../../../shared/config/sections.ts";
import { leavesOf, type SchemaLeaf } from "../../../shared/yaml/schema-keys.ts";
import { type } from "../clients/cli-session.ts";
import { code, prose, table } from "./markdown.ts";

/** Options that the page's introduction explains once. */
const COMMON_OPTION = /^(?:-h,|-q,|--format |--server |--plain-http|--ca-file )|^--timeout .*without data/;

/** Returns the entries under a heading of a help text, each on one line. */
function entriesOf(help: string, heading: string): readonly string[] {
  const [, listed = ""] = new RegExp(`\\n${heading}:\\n((?: {2}.+\\n)+)`).exec(help) ?? [];
  return listed.replaceAll(/\n {3,}/g, " ").match(/\S.*/g) ?? [];
}

async function commandReference(words: readonly string[]): Promise<readonly string[]> {
  const { out: help } = await type([...words, "--help"]);
  const [usage = "", description = ""] = help.split("\n\n");
  const subcommands = entriesOf(help, "Commands").flatMap((entry) => /^(?!help)[a-z-]+/.exec(entry) ?? []);
  const parameters = [...entriesOf(help, "Arguments"), ...entriesOf(help, "Options")]
    .filter((entry) => !COMMON_OPTION.test(entry))
    .map((entry) => prose(entry.replace(/^(.+?)(?: {2,}|$)/, "- `$1`: ")));
  const nested = await Promise.all(subcommands.map(async (name) => await commandReference([...words, name])));
  const title = code(usage.replace("Usage: meridian ", "").replace(" [options]", ""));
  return [`##${"#".repeat(words.length)} ${title}`, prose(description), parameters.join("\n"), ...nested.flat()];
}

export async function cliReference(): Promise<readonly string[]> {
  const blocks: string[] = [];
  for (const [title, commands] of Map.groupBy(COMMANDS, ({ subject }) => subject)) {
    blocks.push(`## ${title}`);
    for (const { name } of commands) blocks.push(...(await commandReference([name])));
  }
  return blocks;
}

function keyRows({ path, schema }: SchemaLeaf): readonly (readonly string[])[] {
  const key = path.join(".");
  const description = "description" in schema ? String(schema.description) : "";
  const choices = IsEnum(schema) ? ` One of ${schema.enum.map((choice) => code(String(choice))).join(", ")}.` : "";
  const standard = IsDefault(schema) ? JSON.stringify(schema.default).replaceAll('"', "") : "";
  const item = IsItemsUnsized(schema) ? schema.items : false;
  const inner = typeof item === "object" && IsProperties(item) ? leavesOf(item, [`${key}[]`]) : [];
  return [[code(key), code(standard), description + choices], ...inner.flatMap(keyRows)];
}

export function configurationReference(): readonly string[] {
  return [table(["key", "default", "meaning"], leavesOf(CONFIG_SCHEMA).flatMap(keyRows))];
}

export function metricsReference(): readonly string[] {
  const rows = Object.entries(METRICS).map(([name, metric]) => [
    code(name),
    metric.type,
    metric.labels.join(", "),
    metric.help,
  ]);
  return [table(["name", "type", "labels", "meaning"], rows)];
}
