/** Formats tables as plain text, with two spaces between columns: easy to read, and to cut with awk. */
import { safeText } from "../../../shared/format.ts";

export { safeText };

export type Alignment = "left" | "right";
export type Column = { readonly title: string; readonly align?: Alignment };

const GAP = "  ";
/** Longer cells are truncated; `--format json` shows them in full. */
const CELL_LENGTH_MAX = 100;

/** The lines of a table, titles first; every line ends in a newline. */
export function formatTable(columns: readonly Column[], rows: readonly (readonly string[])[]): string {
  const cells = [columns.map(({ title }) => title), ...rows.map((row) => columns.map((_, at) => cellOf(row[at])))];
  const widths = columns.map((_, at) => Math.max(...cells.map((row) => (row[at] ?? "").length)));
  return cells.map((row) => `${formatRow(row, columns, widths)}\n`).join("");
}

function cellOf(text: string | undefined): string {
  const cell = safeText(text ?? "");
  if (cell === "") return "-";
  return cell.length > CELL_LENGTH_MAX ? `${cell.slice(0, CELL_LENGTH_MAX - 1)}…` : cell;
}

function formatRow(row: readonly string[], columns: readonly Column[], widths: readonly number[]): string {
  return row
    .map((cell, at) => (columns[at]?.align === "right" ? cell.padStart(widths[at] ?? 0) : cell.padEnd(widths[at] ?? 0)))
    .join(GAP)
    .trimEnd();
}
