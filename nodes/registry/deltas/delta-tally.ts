/** Counts what an edge's deltas have achieved since its start, for its metrics and its reports to the hub. */
import type { DeltaMiss, EdgeStatus } from "../../../shared/api/edges.ts";
import type { Telemetry } from "../../ports/telemetry.ts";

const ERRORS: ReadonlySet<DeltaMiss> = new Set(["timeout", "no-space", "failed"]);

export class DeltaTally {
  readonly #telemetry: Telemetry;
  readonly #misses = new Map<DeltaMiss, number>();
  #rebuilt = 0;
  #savedBytes = 0;

  constructor(telemetry: Telemetry) {
    this.#telemetry = telemetry;
  }

  addRebuilt(savedBytes: number): void {
    this.#rebuilt += 1;
    this.#savedBytes += savedBytes;
    this.#telemetry.count("meridian_delta_copies_total", { result: "rebuilt" });
    this.#telemetry.count("meridian_delta_saved_bytes_total", {}, savedBytes);
  }

  addMiss(cause: DeltaMiss): void {
    this.#misses.set(cause, (this.#misses.get(cause) ?? 0) + 1);
    this.#telemetry.count("meridian_delta_copies_total", { result: ERRORS.has(cause) ? "failed" : "none" });
    this.#telemetry.count("meridian_delta_misses_total", { cause });
  }

  status(): Pick<EdgeStatus, "savedBytes" | "deltas"> {
    const missed = this.#misses.values().reduce((sum, count) => sum + count, 0);
    const [mostFrequent] = [...this.#misses].toSorted(([, left], [, right]) => right - left);
    const deltas = { rebuilt: this.#rebuilt, missed, ...(mostFrequent && { mainCause: mostFrequent[0] }) };
    return { savedBytes: this.#savedBytes, deltas };
  }
}
