import type { SyncReport, SyncRule } from "../../../shared/api/sync.ts";

/** The interface that `follow` and `exports` rules each implement for `sync status`, `sync run` and the metrics. */
export type SyncWork = {
  /** Every rule in force, regardless of which node owns it. */
  readonly rules: () => readonly SyncRule[];
  /** Returns, from memory, the progress of the rules that this node works on, wholly or in part. */
  readonly reports: () => readonly SyncReport[];
  /** Runs every rule on this node now, whichever node owns it. The reports include the other registry's failures. */
  readonly runNow: (signal: AbortSignal) => Promise<readonly SyncReport[]>;
};
