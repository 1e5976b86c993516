/** Formats tables as plain text, with two spaces between columns: easy to read, and to cut with awk. */
import { safeText } from "../../../shared/format.ts";

export { safeText };

type AlignedColumn = { readonly title: string; readonly align?: "right" };
/** A bare title is a left-aligned column. */
export type Column = string | AlignedColumn;

const GAP = "  ";
/** Longer cells are truncated; `--format json` shows them in full. */
const CELL_LENGTH_MAX = 100;

export function alignRight(title: string): Column {
  return { title, align: "right" };
}

/** Makes each line safe for a terminal, and ends it with a newline. */
export function formatLines(lines: readonly string[]): string {
  return lines.map((line) => `${safeText(line)}\n`).join("");
}

/** The lines of a table, titles first; every line ends in a newline. */
export function formatTable(header: readonly Column[], rows: readonly (readonly string[])[]): string {
  const columns = header.map((column) => (typeof column === "string" ? { title: column } : column));
  const cells = [columns.map(({ title }) => title), ...rows.map((row) => columns.map((_, at) => cellOf(row[at])))];
  const widths = columns.map((_, at) => cells.reduce((width, row) => Math.max(width, row[at]?.length ?? 0), 0));
  return cells.map((row) => `${formatRow(row, columns, widths)}\n`).join("");
}

function cellOf(text: string | undefined): string {
  const cell = safeText(text ?? "");
  if (cell === "") return "-";
  return cell.length > CELL_LENGTH_MAX ? `${cell.slice(0, CELL_LENGTH_MAX - 1)}…` : cell;
}

function formatRow(row: readonly string[], columns: readonly AlignedColumn[], widths: readonly number[]): string {
  return row
    .map((cell, at) => (columns[at]?.align === "right" ? cell.padStart(widths[at] ?? 0) : cell.padEnd(widths[at] ?? 0)))
    .join(GAP)
    .trimEnd();
}
