/** Splits a file into code, comments and imports, so that no rule mistakes a comment or a literal for code. */
import { type Node, parseSync, Visitor } from "oxc-parser";

export type Comment = { readonly line: number; readonly text: string };

/** `isType`: the whole import is erased. `specifier` is `undefined` when a dynamic import computes it. */
export type Import = {
  readonly line: number;
  readonly specifier: string | undefined;
  readonly isType: boolean;
};

export type Scan = {
  /** The text with comments and the insides of literals blanked, so that all offsets stay the same. */
  readonly code: string;
  readonly comments: readonly Comment[];
  readonly imports: readonly Import[];
};

const SPACE = 0x20;

/** Returns the line of `offset`, from 1. */
export function lineAt(text: string, offset: number): number {
  let line = 1;
  for (let at = text.indexOf("\n"); at !== -1 && at < offset; at = text.indexOf("\n", at + 1)) line += 1;
  return line;
}

/** @throws on a syntax error, because the rules would pass a file of which they saw nothing. */
export function scanSource(text: string, path = "source.ts"): Scan {
  const { program, comments, errors } = parseSync(path, text);
  if (errors[0] !== undefined) throw new SyntaxError(`${path}: ${errors[0].message}`);

  const code = Buffer.from(text, "utf16le");
  const blank = (start: number, end: number): void => {
    for (let at = start; at < end; at += 1) if (text[at] !== "\n") code.writeUInt16LE(SPACE, 2 * at);
  };
  const imports: Import[] = [];
  const addImport = ({ start, source }: { start: number; source: Node | null }, kind?: string | null): void => {
    if (source === null) return;
    const specifier = source.type === "Literal" ? String(source.value) : undefined;
    imports.push({ line: lineAt(text, start), specifier, isType: kind === "type" });
  };

  for (const { start, end } of comments) blank(start, end);
  new Visitor({
    Literal: (node) => {
      if ("regex" in node) blank(node.start + 1, node.end - node.regex.flags.length - 1);
      else if (typeof node.value === "string") blank(node.start + 1, node.end - 1);
    },
    TemplateElement: ({ start, end }) => blank(start + 1, end - 1),
    ImportDeclaration: (node) => addImport(node, node.importKind),
    ExportNamedDeclaration: (node) => addImport(node, node.exportKind),
    ExportAllDeclaration: (node) => addImport(node, node.exportKind),
    ImportExpression: (node) => addImport(node),
    TSImportType: (node) => addImport(node),
  }).visit(program);

  return {
    code: code.toString("utf16le"),
    comments: comments.map(({ start, end }) => ({ line: lineAt(text, start), text: text.slice(start, end) })),
    imports,
  };
}
