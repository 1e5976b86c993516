import { expect, test } from "vitest";
import { SimTelemetry } from "../../../cluster-sim/ports/sim-telemetry.ts";
import { DeltaTally } from "../../../nodes/registry/deltas/delta-tally.ts";
import { deltaMissesText } from "../../../shared/status/delta-text.ts";

test("an edge reports the most frequent cause of its misses, not the first or the last", () => {
  const tally = new DeltaTally(new SimTelemetry());

  tally.addRebuilt(100);
  for (const cause of ["failed", "timeout", "timeout", "overtaken"] as const) tally.addMiss(cause);

  expect(tally.status()).toEqual({ savedBytes: 100, deltas: { rebuilt: 1, missed: 4, mainCause: "timeout" } });
});

test("a hub shows a cause that only a newer edge knows", () => {
  expect(deltaMissesText({ rebuilt: 0, missed: 2, mainCause: "new" })).toBe("2 of 2 deltas missed; main cause: new");
});
