/** Reports how long events have been waiting for the workers that record or deliver them. */
import type { LateEventsJson } from "../../../shared/api/events.ts";
import { EVENTS_LATE_MS } from "../../../shared/status/late-events.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Workers } from "../runtime/worker.ts";

/** The gauge has its own worker, because a delayed worker may be stuck and unable to update it. */
const GAUGE_PERIOD_MS = 5_000;

type LateEventsDeps = {
  readonly workers: Pick<Workers, "every" | "eventDelays">;
  readonly telemetry: Pick<Telemetry, "set">;
};

export class LateEvents {
  readonly #deps: LateEventsDeps;

  constructor(deps: LateEventsDeps) {
    this.#deps = deps;
    deps.workers.every(GAUGE_PERIOD_MS, { name: "event-delays", work: () => this.#setGauges() });
  }

  list(): readonly LateEventsJson[] {
    return this.#deps.workers.eventDelays().filter(({ delayMs }) => delayMs > EVENTS_LATE_MS);
  }

  #setGauges(): void {
    const { workers, telemetry } = this.#deps;
    for (const { worker, delayMs } of workers.eventDelays()) {
      telemetry.set("meridian_event_delay_seconds", { worker }, delayMs / 1000);
    }
  }
}
