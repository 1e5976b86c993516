/** What the environment adds to a configuration file: `MERIDIAN_…` variables and the home directory. */
import { IsItems, IsItemsUnsized, type XSchema } from "typebox/schema";

import { isJsonArray, isJsonObject } from "../encoding/json.ts";
import { nearestTo } from "../yaml/nearest.ts";
import { normalize } from "../yaml/normalize.ts";
import { parseYaml } from "../yaml/read-yaml.ts";
import { leavesOf, schemaOfKey } from "../yaml/schema-keys.ts";
import { CONFIG_SCHEMA } from "./sections.ts";

const ENVIRONMENT_PREFIX = "MERIDIAN_";

/** What Kubernetes sets in every pod for a Service called `meridian` or `meridian-…`, as NAME=value. */
const KUBERNETES_VARIABLE = /_(?:SERVICE_(?:HOST|PORT\w*)=|PORT_\d+_(?:TCP|UDP|SCTP)\w*=|PORT=(?:tcp|udp|sctp):)/;

export type AppliedEnvironment = {
  readonly value: unknown;
  /** Name of the variable that set each key, by the key's path joined with dots. */
  readonly variables: ReadonlyMap<string, string>;
  /**
   * Variables that begin with `MERIDIAN_` but name no key. They are not an error, because container platforms set such
   * variables.
   */
  readonly ignored: readonly { readonly variable: string; readonly nearest: string | undefined }[];
};

/**
 * Overrides the file's settings with environment variables. A variable's name is `MERIDIAN_` and the path of the key in
 * capitals, joined with `_`. Lists are separated by commas; a list of mappings is JSON. An empty variable counts
 * as not set. The values are not checked here.
 */
export function applyEnvironment(
  value: unknown,
  environment: Readonly<Record<string, string | undefined>>,
): AppliedEnvironment {
  const leaves = leavesOf(CONFIG_SCHEMA);
  const names = leaves.map(({ path }) => variableOf(path));
  const variables = new Map<string, string>();
  const ignored: { variable: string; nearest: string | undefined }[] = [];
  let result = value;
  for (const variable of Object.keys(environment).toSorted()) {
    const text = environment[variable] ?? "";
    if (!variable.startsWith(ENVIRONMENT_PREFIX) || text === "") continue;
    if (KUBERNETES_VARIABLE.test(`${variable}=${text}`)) continue;
    const leaf = leaves.find(({ path }) => withoutUnderscores(variableOf(path)) === withoutUnderscores(variable));
    if (leaf === undefined) {
      ignored.push({ variable, nearest: nearestTo(variable, names) });
      continue;
    }
    result = withValueAt(result ?? {}, leaf.path, readVariable(text, leaf.schema));
    variables.set(leaf.path.join("."), variable);
  }
  return { value: result, variables, ignored };
}

export function variableOf(path: readonly string[]): string {
  return ENVIRONMENT_PREFIX + path.join("_").toUpperCase();
}

/** `MERIDIAN_REFUSE_DELETES` and `MERIDIAN_REFUSEDELETES` name the same key. */
function withoutUnderscores(variable: string): string {
  return variable.replaceAll("_", "");
}

function readVariable(text: string, schema: object): unknown {
  if (!IsItems(schema)) return normalize(schema, text);
  // A list of mappings cannot be written with commas alone.
  const document = /^\s*\[\s*[{"\]]/.test(text) ? parseYaml(text) : undefined;
  if (document?.kind === "valid") return document.value;
  return text
    .split(",")
    .map((item) => item.trim())
    .filter((item) => item !== "");
}

/**
 * Returns a copy of `value` with `leaf` at the given path. A non-object on that path is left unchanged, for the
 * validator to report.
 */
function withValueAt(value: unknown, [key, ...rest]: readonly string[], leaf: unknown): unknown {
  if (key === undefined) return leaf;
  if (!isJsonObject(value)) return value;
  return { ...value, [key]: withValueAt(value[key] ?? {}, rest, leaf) };
}

/** Replaces a leading `~` by `home` in `data` and in every key that ends in `File`. */
export function expandHome(value: unknown, home: () => string, schema: XSchema = CONFIG_SCHEMA): unknown {
  if (typeof schema === "boolean") return value;
  if (isJsonArray(value) && IsItemsUnsized(schema)) return value.map((item) => expandHome(item, home, schema.items));
  if (!isJsonObject(value)) return value;
  const expand = (key: string, inner: unknown): unknown =>
    typeof inner === "string" && (key === "data" || key.endsWith("File"))
      ? inner.replace(/^~(?=\/|$)/, home)
      : expandHome(inner, home, schemaOfKey(schema, key));
  return Object.fromEntries(Object.entries(value).map(([key, inner]) => [key, expand(key, inner)]));
}
