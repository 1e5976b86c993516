/**
 * Parses YAML in bounded memory. The library's own functions collect every error, and a text can have one for each
 * byte. So the input ends after the first errors that show in single tokens. The others show only once a whole document
 * is composed, which cannot be stopped: there are at most a few for each value, and the values are limited.
 */
import {
  Composer,
  CST,
  type Document,
  type DocumentOptions,
  Lexer,
  type ParseOptions,
  Parser,
  type SchemaOptions,
} from "yaml";

export const SYNTAX_ERRORS_MAX = 10;

const SCALARS: ReadonlySet<string | null> = new Set(["scalar", "single-quoted-scalar", "double-quoted-scalar"]);
/** `null` is the text of a plain scalar. What is left are the indicators, such as `-`, `:` and `,`. */
const UNCOUNTED: ReadonlySet<string | null> = new Set([null, "space", "newline", "comment"]);

export class TooManyValuesError extends Error {}

type Limits = {
  /** A value takes about 1 KiB of heap however short it is. Each indicator counts as one, and so do two scalars. */
  readonly valuesMax: number;
  readonly documentsMax?: number;
  /** Sees each lexeme before the parser does, and may throw. */
  readonly inspect?: (lexeme: string, parser: Parser) => void;
};

/**
 * Returns at least one document, and none after the first that has errors.
 * @throws {TooManyValuesError}
 */
export function parseDocuments(
  text: string,
  options: ParseOptions & DocumentOptions & SchemaOptions,
  limits: Limits,
): readonly Document.Parsed[] {
  const parser = new Parser(options.lineCounter?.addNewLine);
  options.lineCounter?.addNewLine(0);
  const documents: Document.Parsed[] = [];
  // A stack trace takes most of an error's memory.
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  try {
    for (const document of new Composer(options).compose(tokensOf(text, parser, limits), true, text.length)) {
      if (documents.push(document) === limits.documentsMax || document.errors.length > 0) break;
    }
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
  return documents;
}

function* tokensOf(text: string, parser: Parser, { valuesMax, inspect }: Limits): Generator<CST.Token> {
  let [indicators, scalars, errors] = [0, 0, 0];
  for (const lexeme of new Lexer().lex(text)) {
    inspect?.(lexeme, parser);
    const type = CST.tokenType(lexeme);
    if (SCALARS.has(type)) scalars += 1;
    else if (!UNCOUNTED.has(type)) indicators += 1;
    if (Math.max(indicators, scalars / 2) > valuesMax) throw new TooManyValuesError();

    const mistakes = type === "double-quoted-scalar" ? firstMistakesIn(lexeme, SYNTAX_ERRORS_MAX + 1 - errors) : [];
    errors += mistakes.length;
    for (const token of parser.next(errors > SYNTAX_ERRORS_MAX ? lexeme.slice(0, mistakes.at(-1)) : lexeme)) {
      if (token.type === "error") errors += 1;
      yield token;
    }
    if (errors > SYNTAX_ERRORS_MAX) break;
  }
  yield* parser.end();
}

class EnoughMistakes extends Error {}

/** Returns the offsets of the first bad escapes in a double-quoted scalar. */
function firstMistakesIn(source: string, countMax: number): readonly number[] {
  if (!source.includes("\\")) return [];
  const offsets: number[] = [];
  try {
    CST.resolveAsScalar({ type: "double-quoted-scalar", offset: 0, indent: 0, source }, true, (offset) => {
      if (offsets.push(offset) >= countMax) throw new EnoughMistakes();
    });
  } catch (cause) {
    if (!(cause instanceof EnoughMistakes)) throw cause;
  }
  return offsets;
}
