import type { SyncReport, SyncRule } from "../../../shared/api/sync.ts";

/** What following and exporting each offer to `sync status`, `sync run` and the metrics. */
export type SyncWork = {
  /** Every rule in force, whichever node works on it. */
  readonly rules: () => readonly SyncRule[];
  /** The rules that this node works on, wholly or in part. It answers from memory. */
  readonly reports: () => readonly SyncReport[];
  /**
   * Compares and copies all that each rule matches, on this node, whichever node would otherwise do it. A failure of the
   * other registry is in the result.
   */
  readonly runNow: (signal: AbortSignal) => Promise<readonly SyncReport[]>;
};
