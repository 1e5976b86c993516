import { InvariantError } from "../../../shared/invariant.ts";
import { METADATA_CHECK_MS, METADATA_CHECK_START_MS } from "../../../shared/limits.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Timers } from "../../ports/timers.ts";
import type { JournaledKv } from "../../storage/kv/journaled-kv.ts";
import { StoredView } from "../../storage/rows/view.ts";
import { wrongCounters } from "../../storage/writer/recount.ts";

/** Pause of that check after each mebibyte of the journal, and each thousand rows. */
const METADATA_CHECK_PAUSE_MS = 20;

export type WatchMetadataDeps = {
  readonly kv: JournaledKv;
  readonly timers: Pick<Timers, "sleep">;
  readonly telemetry: Telemetry;
};

/**
 * Reads, once a day, what nobody else reads until it is too late: the journal, whose damage can be repaired while the store
 * is whole, and all rows, which the counters must agree with. Resolves when `signal` has aborted.
 */
export async function watchMetadata({ kv, timers, telemetry }: WatchMetadataDeps, signal: AbortSignal): Promise<void> {
  const pause = async (): Promise<void> => await timers.sleep(METADATA_CHECK_PAUSE_MS, signal);
  for (let waitMs = METADATA_CHECK_START_MS; ; waitMs = METADATA_CHECK_MS) {
    try {
      await timers.sleep(waitMs, signal);
      // First, because it repairs rows from the journal, and a store that lacks some must not replace the journal.
      const wrong = await wrongCounters(new StoredView(kv), pause);
      if (wrong.length === 0) await kv.checkJournal(pause);
      else tellWrong(wrong, telemetry);
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      if (signal.aborted) return;
      telemetry.log("warn", "could not check the metadata", { problem: String(cause) });
    }
  }
}

function tellWrong(wrong: readonly string[], telemetry: Telemetry): void {
  telemetry.count("meridian_storage_errors_total", { operation: "count-rows" });
  const hint = "if the node is started without meta/, it takes from the journal what that still has";
  telemetry.log("error", "the metadata store has other rows than it has counted", { wrong, hint });
}
