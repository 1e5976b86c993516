/** Finds characters that the YAML parser would misread, and nesting that would overflow its stack. */
import { CST, type Parser } from "yaml";

import type { Diagnostic } from "./problem.ts";

const NESTING_MAX = 64;

/** To YAML these are ordinary letters, so they would silently become part of a key or an unquoted value. */
const LOOKALIKES: readonly (readonly [RegExp, string])[] = [
  [
    /(?:^-?|:|\n *-?)[\u00A0\u202F]|[\u00A0\u202F](?:$|#)/,
    "has a no-break space, which YAML does not treat as a space; type a plain one, or quote the value",
  ],
  [/^[\u200B\uFEFF]|[\u200B\uFEFF]$/, "has an invisible zero-width space; delete it"],
  [/^```/, "is a Markdown code fence; delete it"],
  [/^[“„‘].*[”“’]$/, "has typographic quotes, which YAML does not treat as quotes; type straight ones"],
];

export class SourceMistake extends Error {
  readonly diagnostic: Diagnostic;

  constructor(diagnostic: Diagnostic) {
    super(diagnostic.message);
    this.diagnostic = diagnostic;
  }
}

/** Returns a check for each lexeme of `text`. It throws the first `SourceMistake`, because later ones cascade from it. */
export function sourceCheck(text: string): (lexeme: string, parser: Parser) => void {
  let previous = "";
  return (lexeme, parser) => {
    // The stack also holds the document and the current scalar.
    const isTooDeep = parser.stack.length > NESTING_MAX + 2;
    const found = isTooDeep
      ? { index: 0, cause: `is nested more than ${NESTING_MAX} levels deep` }
      : findBadCharacter(lexeme, previous === CST.SCALAR && parser.stack.at(-1)?.type !== "block-scalar");
    previous = lexeme;
    if (found === undefined) return;
    const line = text.slice(0, parser.offset + found.index).split("\n").length;
    throw new SourceMistake({ line, message: `this line ${found.cause}` });
  };
}

function findBadCharacter(lexeme: string, isUnquoted: boolean): { index: number; cause: string } | undefined {
  if (!lexeme.startsWith("#") && (lexeme.includes("\uFFFD") || lexeme.includes("\0"))) {
    return { index: 0, cause: "is in an unknown encoding; save the file as UTF-8" };
  }
  for (const [pattern, cause] of isUnquoted ? LOOKALIKES : []) {
    const match = pattern.exec(lexeme);
    if (match !== null) return { index: match.index + match[0].length, cause };
  }
  return undefined;
}
