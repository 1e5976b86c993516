/** Finds a snippet in a source file however the formatter has laid it out, and replaces it. */
import { parseSync, Visitor } from "rolldown/utils";

export type SourceChange = {
  /** Relative to the project. */
  readonly file: string;
  /** The function or method to search, where `correct` occurs elsewhere in the file, too. */
  readonly within?: string;
  /** Code that occurs exactly once. Whitespace and trailing commas are ignored. */
  readonly correct: string;
  readonly wrong: string;
};

type Span = { readonly start: number; readonly end: number };

/** @throws when `correct` occurs in no place of `source`, or in several. */
export function applyChange(source: string, { file, within, correct, wrong }: SourceChange): string {
  const scopes = within === undefined ? [{ start: 0, end: source.length }] : functionsNamed(within, file, source);
  const places = [...source.matchAll(patternOf(correct))]
    .map((match) => ({ start: match.index, end: match.index + match[0].length }))
    .filter(({ start, end }) => scopes.some((scope) => scope.start <= start && end <= scope.end));
  const [place] = places;
  if (place === undefined || places.length > 1) {
    const scope = within === undefined ? file : `${within} in ${file}`;
    throw new Error(`must fit one place of ${scope}, and fits ${places.length}: ${correct}`);
  }
  return source.slice(0, place.start) + wrong + source.slice(place.end);
}

/** The formatter adds a comma before a closing bracket when it wraps a list, so that comma is optional. */
function patternOf(snippet: string): RegExp {
  const tokens = snippet.replaceAll(/,(?=\s*[)\]}])/g, "").match(/\w+|\S/g) ?? [];
  const patterns = tokens.map((token, index) => {
    if (/\w/.test(token)) return String.raw`\b${token}\b`;
    return (index > 0 && ")]}".includes(token) ? String.raw`(?:,\s*)?` : "") + RegExp.escape(token);
  });
  return new RegExp(patterns.join(String.raw`\s*`), "g");
}

function functionsNamed(name: string, file: string, source: string): readonly Span[] {
  const found: Span[] = [];
  const member = (node: Span & { readonly key: Span }): void => {
    if (source.slice(node.key.start, node.key.end) === name) found.push(node);
  };
  new Visitor({
    FunctionDeclaration: (node) => {
      if (node.id?.name === name) found.push(node);
    },
    MethodDefinition: member,
    PropertyDefinition: member,
  }).visit(parseSync(file, source).program);
  return found;
}
