/** Combines the policy's `follow` and `exports` rules into one list, and publishes their gauges. */
import type { SyncReport, SyncRule } from "../../../shared/api/sync.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Workers } from "../runtime/worker.ts";
import type { SyncWork } from "./sync-work.ts";

/** The gauges have their own worker, because a lagging worker may be stuck and unable to update them. */
const GAUGE_PERIOD_MS = 5_000;

type Deps = Pick<Ports, "clock" | "telemetry"> & { readonly workers: Pick<Workers, "every"> };

export class SyncRules implements SyncWork {
  readonly #deps: Deps;
  readonly #runners: SyncWork[] = [];
  #rulesWithSeries: ReadonlySet<string> = new Set();

  constructor(deps: Deps) {
    this.#deps = deps;
    deps.workers.every(GAUGE_PERIOD_MS, { name: "sync-gauges", work: () => this.#setGauges() });
  }

  add(work: SyncWork): void {
    this.#runners.push(work);
  }

  rules(): readonly SyncRule[] {
    return this.#runners.flatMap((work) => work.rules());
  }

  reports(): readonly SyncReport[] {
    return this.#runners.flatMap((work) => work.reports());
  }

  /** Runs sequentially, so that an export sees the images that a follow rule has just fetched. */
  async runNow(signal: AbortSignal): Promise<readonly SyncReport[]> {
    const reports: SyncReport[] = [];
    for (const work of this.#runners) reports.push(...(await work.runNow(signal)));
    return reports;
  }

  /** Deletes the series of a rule that another node has taken over, or its alert would never clear. */
  #setGauges(): void {
    const { clock, telemetry } = this.#deps;
    const reports = new Map(this.reports().map((report) => [report.rule, report]));
    for (const rule of this.#rulesWithSeries.union(reports)) {
      const report = reports.get(rule);
      const behindMs = report?.behindSince === undefined ? 0 : clock.wallMs() - Date.parse(report.behindSince);
      telemetry.set("meridian_sync_behind_images", { rule }, report?.behind);
      telemetry.set("meridian_sync_behind_seconds", { rule }, report && Math.max(0, behindMs) / 1000);
      telemetry.set("meridian_sync_problems", { rule }, report?.problems.length);
    }
    this.#rulesWithSeries = new Set(reports.keys());
  }
}
