import type { OnScanProgress } from "../../../shared/api/progress.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";
import type { KeySpan } from "../schema/keys.ts";
import type { Row, Store } from "./view.ts";

const PAGE_ROWS = 32;
/** The default time slice of a scan, and so about the longest that it delays a request. */
const SLICE_MS = 1;

export type TableScanDeps = {
  readonly store: Store;
  readonly clock: Clock;
  readonly timers: Pick<Timers, "sleep">;
} & TableScanOptions;
export type TableScanOptions = {
  /** How long the scan runs between two pauses. */
  readonly sliceMs?: number;
  readonly onRead?: OnScanProgress | undefined;
};

/** Reads whole tables in small pages, and pauses so that the node stays responsive. */
export class TableScan {
  readonly #deps: TableScanDeps;
  readonly #signal: AbortSignal;

  constructor(deps: TableScanDeps, signal: AbortSignal) {
    this.#deps = deps;
    this.#signal = signal;
  }

  get store(): Store {
    return this.#deps.store;
  }

  /** @throws when a row is damaged or the signal aborts, so that a partial scan is never taken as complete. */
  async *pages(span: KeySpan, pageRows = PAGE_ROWS): AsyncGenerator<readonly Row[]> {
    const { store, clock, timers, sliceMs = SLICE_MS, onRead } = this.#deps;
    for await (const group of store.groups(span)) {
      this.#signal.throwIfAborted();
      onRead?.("rows", group.length);
      let sliceEndMs = clock.monotonicMs() + sliceMs;
      for (let at = 0; at < group.length; at += pageRows) {
        yield group.slice(at, at + pageRows);
        if (clock.monotonicMs() < sliceEndMs) continue;
        await timers.sleep(SLICE_MS, this.#signal);
        sliceEndMs = clock.monotonicMs() + sliceMs;
      }
    }
  }

  async each(span: KeySpan, visit: (row: Row) => void): Promise<void> {
    for await (const page of this.pages(span)) for (const row of page) visit(row);
  }
}
