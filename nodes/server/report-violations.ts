import { observeViolations } from "../../shared/invariant.ts";
import type { Telemetry } from "../ports/telemetry.ts";

/** Logs and counts each `InvariantError`, whether or not something catches it. Returns how to stop that. */
export function reportViolations(telemetry: Telemetry): () => void {
  return observeViolations((error) => {
    telemetry.log("error", "an invariant is violated, which is a bug", { error });
    telemetry.count("meridian_invariant_violations_total", {});
  });
}
