/** The one reader of configuration, policy and drill files. JSON is YAML too. */

import type { Static, TSchema } from "typebox";
import { type CollectionTag, type Document, isMap, isNode, isScalar, LineCounter } from "yaml";
import { decodeText } from "../encoding/text.ts";
import { formatSize } from "../format.ts";
import { invariant } from "../invariant.ts";
import { messageOf } from "../oci/errors.ts";
import { checkValue } from "./check-value.ts";
import { parseDocuments, SYNTAX_ERRORS_MAX, TooManyValuesError } from "./parse-documents.ts";
import { type Diagnostic, describeProblem, type KeyNamer, type KeyPath, type Problem } from "./problem.ts";
import { resolveAliases } from "./resolve-aliases.ts";
import { SourceMistake, sourceCheck } from "./source-text.ts";

export const YAML_BYTES_MAX = 1024 * 1024;
/** This limit must not be raised: a node of 0.8.0 drops all rules of a policy with more aliases. */
const ALIASES_MAX = 100;
const TOO_MANY_ALIASES = `Excessive alias count: a value may appear ${ALIASES_MAX} times, fewer if it has aliases itself; repeat it under another anchor`;
/** It keeps the heap below 512 MiB. A file of the largest size reaches it only with less than three bytes for each value. */
const VALUES_MAX = 350_000;
/** These would be read as a `Map` or `Set`, which a schema takes for an empty mapping. */
const REFUSED_TAGS = [refusedTag("omap", "seq"), refusedTag("set", "map")];

export type YamlDocument<Value> = {
  readonly kind: "valid";
  readonly value: Value;
  /** The source, decoded and with LF line ends. */
  readonly text: string;
  /** Finds the line of a problem that the caller's own checks found. */
  readonly locate: (problem: Problem) => Diagnostic;
};

export type YamlResult<Value> =
  YamlDocument<Value> | { readonly kind: "invalid"; readonly mistakes: readonly Diagnostic[] };

/** Parses and validates a file. An empty one counts as `{}`. Never throws for bad input. `sizeMax` bounds aliases. */
export function readYaml<Schema extends TSchema>(
  source: Uint8Array | string,
  schema: Schema,
  sizeMax?: number,
  nameOf?: KeyNamer,
): YamlResult<Static<Schema>> {
  const document = parseYaml(source, sizeMax, nameOf);
  if (document.kind === "invalid") return document;
  const checked = checkValue(schema, document.value ?? {});
  if (checked.kind === "valid") return { ...document, value: checked.value };
  return { kind: "invalid", mistakes: checked.problems.map(document.locate) };
}

/** The first half of `readYaml`, for a caller that changes the value before it is validated. */
export function parseYaml(
  source: Uint8Array | string,
  sizeMax = Number.POSITIVE_INFINITY,
  nameOf?: KeyNamer,
): YamlResult<unknown> {
  if (source.length > YAML_BYTES_MAX) return invalidFile(`the file is larger than ${formatSize(YAML_BYTES_MAX)}`);
  const text = decodeText(source);
  const lineCounter = new LineCounter();
  const parsed = parseSource(text, lineCounter);
  if ("message" in parsed) return { kind: "invalid", mistakes: [parsed] };
  const [document, second] = parsed;
  invariant(document !== undefined, "even an empty text has a document");

  const mistakeAt = (offset: number | undefined, message: string): Diagnostic => {
    if (offset === undefined) return { line: undefined, message };
    const { line } = lineCounter.linePos(offset);
    const content = text.slice(lineCounter.lineStarts[line - 1], lineCounter.lineStarts[line]);
    return { line, message: /[\u00A0\u202F]/.test(content) ? `${message} (this line has a no-break space)` : message };
  };
  const mistakes = document.errors.slice(0, SYNTAX_ERRORS_MAX).map(({ pos, message }) => mistakeAt(pos[0], message));
  if (second !== undefined) {
    mistakes.push(mistakeAt(second.range[0], "a second document begins here; a file holds only one"));
  }
  if (mistakes.length > 0) return { kind: "invalid", mistakes };
  const treeMistakes = resolveAliases(document, sizeMax).slice(0, SYNTAX_ERRORS_MAX);
  if (treeMistakes.length > 0) {
    return { kind: "invalid", mistakes: treeMistakes.map(({ offset, message }) => mistakeAt(offset, message)) };
  }

  const locate = (problem: Problem): Diagnostic =>
    mistakeAt(offsetOf(document, problem.path), describeProblem(problem, nameOf));
  try {
    return { kind: "valid", value: document.toJS({ maxAliasCount: ALIASES_MAX }), text, locate };
  } catch (cause) {
    // Too many aliases, and a merge of something that is no mapping, are found only while the values are built.
    return invalidFile(cause instanceof ReferenceError ? TOO_MANY_ALIASES : messageOf(cause));
  }
}

function parseSource(text: string, lineCounter: LineCounter): readonly Document.Parsed[] | Diagnostic {
  try {
    return parseDocuments(
      text,
      { lineCounter, logLevel: "error", uniqueKeys: false, customTags: (tags) => [...REFUSED_TAGS, ...tags] },
      { valuesMax: VALUES_MAX, documentsMax: 2, inspect: sourceCheck(text) },
    );
  } catch (cause) {
    if (cause instanceof SourceMistake) return cause.diagnostic;
    if (!(cause instanceof TooManyValuesError)) throw cause;
    return { line: undefined, message: `the file has more than ${VALUES_MAX} values` };
  }
}

function refusedTag(name: string, collection: "map" | "seq"): CollectionTag {
  return {
    tag: `tag:yaml.org,2002:${name}`,
    collection,
    resolve: (_, onError) => onError(`!!${name} is not supported; write a plain mapping`),
  };
}

function invalidFile(message: string): YamlResult<never> {
  return { kind: "invalid", mistakes: [{ line: undefined, message }] };
}

/** Finds the key itself, or else its nearest parent. */
function offsetOf(document: Document, keys: KeyPath): number | undefined {
  for (let depth = keys.length; depth > 0; depth -= 1) {
    const parent = depth === 1 ? document.contents : document.getIn(keys.slice(0, depth - 1), true);
    const last = keys[depth - 1];
    const pair = isMap(parent) ? parent.items.find(({ key }) => isScalar(key) && key.value === last) : undefined;
    if (pair !== undefined && isScalar(pair.key) && pair.key.range) return pair.key.range[0];
    const node = document.getIn(keys.slice(0, depth), true);
    if (isNode(node) && node.range) return node.range[0];
  }
  return undefined;
}
