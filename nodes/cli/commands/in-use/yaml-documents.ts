/** Parses the YAML of a report in time and memory that are bounded, whatever its aliases expand to. */
import { getHeapStatistics } from "node:v8";
import { type Document, isAlias, isMap, isScalar, visit } from "yaml";
import { isJsonArray, isJsonObject } from "../../../../shared/encoding/json.ts";
import { formatSize } from "../../../../shared/format.ts";
import { unlessInvalid } from "../../../../shared/unless.ts";
import { parseDocuments, TooManyValuesError } from "../../../../shared/yaml/parse-documents.ts";
import type { CliError } from "../../terminal/cli-error.ts";
import { inputError } from "./report-error.ts";

const YAML_BYTES_MAX = 32 * 1024 * 1024;
/** The parser takes about 100 bytes of heap for each byte of kubectl's output. */
const HEAP_PER_BYTE = 128;
/** Dense input needs a limit of its own. kubectl prints over 20 bytes for each value. */
const BYTES_PER_VALUE = 16;
/** The parser searches all anchors and aliases for each alias. */
const ANCHORS_AND_ALIASES_MAX = 20_000;
const ALIASED_CHARACTERS_MAX = 4_000_000;
const USE_JSON = "give it JSON, as from kubectl get … -o json or docker compose config --format json";

/** @throws {CliError} */
export function yamlDocuments(text: string): readonly unknown[] {
  const bytesMax = Math.min(YAML_BYTES_MAX, getHeapStatistics().heap_size_limit / HEAP_PER_BYTE);
  if (text.length > bytesMax) throw inputError(`the input is YAML of more than ${formatSize(bytesMax)}`, USE_JSON);
  const documents = parseWithin(text, Math.floor(bytesMax / BYTES_PER_VALUE));
  checkNodes(documents);
  const values = documents.map((document) => {
    const json = unlessInvalid((): unknown => document.toJS({ maxAliasCount: -1 }));
    // kubectl prints `kind` after the items.
    const isCut = isJsonObject(json) && "items" in json && !("kind" in json);
    if (json === undefined || isCut) throw malformedError();
    return json;
  });
  if (!isLargerThan(values, text.length + ALIASED_CHARACTERS_MAX)) return values;
  throw inputError(`the input's aliases add more than ${ALIASED_CHARACTERS_MAX} characters`, USE_JSON);
}

function parseWithin(text: string, valuesMax: number): readonly Document[] {
  try {
    // Without types, the tag 1.10 stays what it is. The parser's own check of keys takes quadratic time.
    const documents = parseDocuments(text, { schema: "failsafe", logLevel: "error", uniqueKeys: false }, { valuesMax });
    return documents.filter(({ contents, errors }) => contents !== null || errors.length > 0);
  } catch (cause) {
    if (!(cause instanceof TooManyValuesError)) throw cause;
    throw inputError(`the input is YAML of more than ${valuesMax} values`, USE_JSON);
  }
}

function checkNodes(documents: readonly Document[]): void {
  let count = 0;
  for (const document of documents) {
    if (document.errors.length > 0) throw malformedError();
    visit(document, {
      Node: (_key, node) => {
        if (isAlias(node) || node.anchor !== undefined) count += 1;
        if (!isMap(node)) return;
        const keys = new Set(node.items.map(({ key }) => (isScalar(key) ? key.value : key)));
        if (keys.size < node.items.length) throw malformedError();
      },
    });
  }
  if (count <= ANCHORS_AND_ALIASES_MAX) return;
  throw inputError(`the input has more than ${ANCHORS_AND_ALIASES_MAX} anchors and aliases`, USE_JSON);
}

/** An alias shares its anchor's value, which counts each time. One that contains itself exceeds any limit. */
function isLargerThan(root: unknown, charactersMax: number): boolean {
  const pending = [root];
  let characters = 0;
  while (pending.length > 0 && characters <= charactersMax) {
    const value = pending.pop();
    const children = childrenOf(value);
    characters += typeof value === "string" ? value.length : children.length;
    for (const child of children) pending.push(child);
  }
  return characters > charactersMax;
}

function childrenOf(value: unknown): readonly unknown[] {
  if (isJsonArray(value)) return value;
  return isJsonObject(value) ? Object.entries(value).flat() : [];
}

function malformedError(): CliError {
  return inputError("the input is truncated, or is not YAML", "check that the command that wrote it has succeeded");
}
