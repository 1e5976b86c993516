import { type Key, type KeySpan, keyOf } from "../schema/keys.ts";
import type { Row, View } from "./view.ts";

const BUFFER_ROWS = 256;

/**
 * Returns a view that serves many small scans within `table` from one larger scan, if they come one at a time and in key
 * order. Opening a scan costs as much as reading dozens of rows. The rows may be as old as the first scan of this view.
 */
export function readAhead(view: View, table: KeySpan): View {
  let buffer: KeySpan & { readonly rows: readonly (Row & { readonly name: Key })[] } = { from: "", to: "", rows: [] };
  const isBuffered = (span: KeySpan): boolean => buffer.from <= span.from && span.to <= buffer.to;
  return {
    get: async (key) => await view.get(key),
    async *rows(span, options = {}): AsyncGenerator<Row, void> {
      if (!isBuffered(span) && table.from <= span.from && span.to <= table.to) {
        const scan = view.rows({ from: span.from, to: table.to }, { limit: BUFFER_ROWS });
        const rows = await Array.fromAsync(scan, (row) => ({ ...row, name: keyOf(row.key) }));
        buffer = { from: span.from, to: rows[BUFFER_ROWS - 1]?.name ?? table.to, rows };
      }
      if (!isBuffered(span)) {
        yield* view.rows(span, options);
        return;
      }
      const rows = buffer.rows.filter(({ name }) => span.from <= name && name < span.to);
      yield* (options.reverse === true ? rows.toReversed() : rows).slice(0, options.limit);
    },
  };
}
