/**
 * Scrubs the tables of an open store; `level-tables.ts` describes the check. Bit rot in a table makes rows vanish
 * silently. LevelDB cannot be repaired while it is open, so the node has to restart: the next start finds the marker
 * file written here, moves the store aside and rebuilds it from the journal.
 *
 * The check runs once a day, and immediately when a row is unreadable or fails its checksum.
 */
import { TABLES_WATCH_MS, TABLES_WATCH_START_MS } from "../../../shared/limits.ts";
import type { Notifier } from "../../cluster/runtime/notifier.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Timers } from "../../ports/timers.ts";
import { damagedTables, markDamaged } from "./level-tables.ts";

/** Pause between the checks of two tables, most of which have about two megabytes each. */
const TABLES_WATCH_PAUSE_MS = 100;
/** A table that is still being written looks damaged; it is checked again after this. */
export const TABLES_RECHECK_MS = 10 * 1000;

export type WatchTablesDeps = {
  readonly directory: string;
  /** Notified when a row is unreadable or fails its checksum, or when a compaction fails. */
  readonly unreadable: Notifier;
  readonly timers: Timers;
  readonly telemetry: Telemetry;
};

/** Resolves once a corrupt table has been found, logged and marked. @throws the signal's reason. */
export async function watchTables(
  { directory, unreadable, timers, telemetry }: WatchTablesDeps,
  signal: AbortSignal,
): Promise<void> {
  const pause = async (): Promise<void> => await timers.sleep(TABLES_WATCH_PAUSE_MS, signal);
  const check = async (): Promise<readonly string[]> => await damagedTables(directory, Number.POSITIVE_INFINITY, pause);
  await unreadable.nextWithin(timers, TABLES_WATCH_START_MS, signal);
  for (;;) {
    signal.throwIfAborted();
    const suspects = await check();
    if (suspects.length > 0) {
      await timers.sleep(TABLES_RECHECK_MS, signal);
      const damaged = (await check()).filter((name) => suspects.includes(name));
      if (damaged.length > 0) {
        telemetry.count("meridian_storage_errors_total", { operation: "read-table" });
        telemetry.log("error", "tables of the metadata store are corrupt: it has to be rebuilt", { damaged });
        await markDamaged(directory, damaged);
        return;
      }
    }
    await unreadable.nextWithin(timers, TABLES_WATCH_MS, signal);
  }
}
