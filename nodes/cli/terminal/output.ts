/** Prints results: one value, as a table for people or as JSON or YAML for programs. */
import { unreachable } from "../../../shared/invariant.ts";
import type { Session } from "./session.ts";
import { safeText } from "./table.ts";

export const FORMATS = ["table", "json", "yaml"] as const;
export type OutputFormat = (typeof FORMATS)[number];

export type Result = {
  /** Machine-readable form: plain JSON with stable keys. */
  readonly value: unknown;
  /** Human-readable form: newline-terminated lines. */
  readonly text: string;
};

export async function printResult(session: Session, format: OutputFormat, { value, text }: Result): Promise<void> {
  session.out.write(await formatResult(format, value, text));
}

/** Prints one of a stream of results: JSON on a single line, YAML as a document of its own. */
export async function printRecord(session: Session, format: OutputFormat, { value, text }: Result): Promise<void> {
  if (format === "json") session.out.write(escapeControls(`${JSON.stringify(value)}\n`));
  else session.out.write(`${format === "yaml" ? "---\n" : ""}${await formatResult(format, value, text)}`);
}

async function formatResult(format: OutputFormat, value: unknown, text: string): Promise<string> {
  switch (format) {
    case "table":
      return text;
    case "json":
      return escapeControls(`${JSON.stringify(value, undefined, 2)}\n`);
    case "yaml": {
      const { stringify } = await import("yaml");
      return escapeControls(stringify(value));
    }
    default:
      return unreachable(format);
  }
}

/** Escapes DEL and the C1 control characters, which terminals interpret and JSON and YAML leave unescaped. */
function escapeControls(text: string): string {
  return text.replaceAll(/[\u007f-\u009f]/g, (control) => `\\u00${control.charCodeAt(0).toString(16)}`);
}

/** Writes a line for the user to standard error, unless `--quiet` is set. */
export function note(session: Session, isQuiet: boolean | undefined, line: string): void {
  if (isQuiet !== true) session.err.write(`${line}\n`);
}

/** Writes a warning to standard error, even with `--quiet`. */
export function warn(session: Session, line: string): void {
  session.err.write(`warning: ${safeText(line)}\n`);
}
