import { METADATA_CHECK_MS, METADATA_CHECK_START_MS } from "../../../shared/limits.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Timers } from "../../ports/timers.ts";
import type { JournaledKv } from "../../storage/kv/journaled-kv.ts";
import { StoredView } from "../../storage/rows/view.ts";
import { wrongCounters } from "../../storage/writer/recount.ts";

/** Pause of the scrub after each mebibyte of the journal, and each thousand rows. */
const METADATA_CHECK_PAUSE_MS = 20;

export type WatchMetadataDeps = {
  readonly kv: JournaledKv;
  readonly workers: Pick<Workers, "every">;
  readonly timers: Pick<Timers, "sleep">;
  readonly telemetry: Telemetry;
};

/**
 * Scrubs the metadata once a day: verifies the journal, which can be rewritten as long as the store is intact, and
 * compares all rows with the stored counters.
 */
export function watchMetadata({ kv, workers, timers, telemetry }: WatchMetadataDeps): void {
  workers.every(METADATA_CHECK_MS, {
    name: "check-metadata",
    startDelayMs: METADATA_CHECK_START_MS,
    retryMs: () => METADATA_CHECK_MS,
    work: async (signal) => {
      const pause = async (): Promise<void> => await timers.sleep(METADATA_CHECK_PAUSE_MS, signal);
      // Scan rows first: corrupt ones are repaired from the journal, which `checkJournal` may then rewrite.
      const wrong = await wrongCounters(new StoredView(kv), pause);
      if (wrong.length === 0) await kv.checkJournal(pause);
      else reportWrongCounters(wrong, telemetry);
    },
  });
}

function reportWrongCounters(wrong: readonly string[], telemetry: Telemetry): void {
  telemetry.count("meridian_storage_errors_total", { operation: "count-rows" });
  const hint = "if the node is started without meta/, it takes from the journal what that still has";
  telemetry.log("error", "the metadata store has other rows than it has counted", { wrong, hint });
}
