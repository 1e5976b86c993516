/** Prints results: one value, as a table for people or as JSON or YAML for programs. */
import { unreachable } from "../../../shared/invariant.ts";
import type { Session } from "./session.ts";
import { safeText } from "./table.ts";

export const FORMATS = ["table", "json", "yaml"] as const;
export type OutputFormat = (typeof FORMATS)[number];

export type Result = {
  /** For programs: plain JSON, its keys stable. */
  readonly value: unknown;
  /** For people: whole lines. */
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

/** Escapes the control characters that a terminal obeys, and that JSON and YAML leave in a quoted string. */
function escapeControls(text: string): string {
  return text.replaceAll(/[\u007f-\u009f]/g, (control) => `\\u00${control.charCodeAt(0).toString(16)}`);
}

/** Writes a line for the user to standard error, unless `--quiet` is set. */
export function note(session: Session, isQuiet: boolean | undefined, line: string): void {
  if (isQuiet !== true) session.err.write(`${line}\n`);
}

/** Says that the result may not be what the user expects. `--quiet` does not hide it. */
export function warn(session: Session, line: string): void {
  session.err.write(`warning: ${safeText(line)}\n`);
}
