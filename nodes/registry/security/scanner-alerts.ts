/** The alerts and gauges for gates that cannot judge new images: for lack of a working scanner, or with an old database. */
import type { AlertJson } from "../../../shared/api/cluster.ts";
import { NO_LABELS } from "../../../shared/api/metrics.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { securityRulesFor } from "../../../shared/policy/evaluate.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { GATE_WITHOUT_SCANNER } from "../../../shared/status/alert.ts";
import { DAY_MS } from "../../../shared/units.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { FirstScans, ScannerState } from "../../cluster/scanning/first-scans.ts";
import type { Ports } from "../../ports/ports.ts";

const DATABASE_AGE_MS_MAX = 7 * DAY_MS;
/** How long the first download of a database may take. */
const STARTUP_MS_MAX = 2 * 60_000;
const MEASURE_PERIOD_MS = 10_000;

type ScannerAlertsDeps = Pick<Ports, "clock" | "telemetry"> & {
  readonly self: { readonly node: string };
  readonly policy: Pick<PolicyView, "current">;
  readonly firstScans: Pick<FirstScans, "scannerState">;
  readonly workers: Pick<Workers, "every">;
};

export class ScannerAlerts {
  readonly #deps: ScannerAlertsDeps;
  #unscannable: RepositoryName | undefined;
  /** 0 if the age is unknown, or updates are switched off. */
  #databaseBuiltMs = 0;
  /** The monotonic time from which this node's scanner counts as failing; `undefined` without a scanner. */
  #failingFromMs: number | undefined;

  constructor(deps: ScannerAlertsDeps) {
    this.#deps = deps;
    deps.workers.every(MEASURE_PERIOD_MS, { name: "scanner-alerts", work: () => this.#measure() });
  }

  /** A `never` rule can keep a gated repository from every scanner. That shows when one of its images is read. */
  readonly noteUnscannable = (repo: RepositoryName): void => {
    this.#unscannable = repo;
  };

  readonly noteDatabase = (builtMs: number): void => {
    this.#databaseBuiltMs = builtMs;
  };

  /** Expects this node's scanner to work soon, and returns the function that reports whether it does. */
  watchScanner(): (isWorking: boolean) => void {
    this.#failingFromMs = this.#deps.clock.monotonicMs() + STARTUP_MS_MAX;
    return (isWorking) => {
      this.#failingFromMs = isWorking ? Number.POSITIVE_INFINITY : Number.NEGATIVE_INFINITY;
    };
  }

  /** They name no repository, because every caller sees a node's alerts. */
  alerts(): readonly AlertJson[] {
    const { node } = this.#deps.self;
    const state = this.#stateForGates();
    const alerts: AlertJson[] = [];
    if (state === "none") {
      alerts.push({
        severity: "critical",
        kind: GATE_WITHOUT_SCANNER,
        summary: "a security rule needs scans, but no member can scan its images",
        cause: "those without a scan result are refused, unless the rule has `unscanned: allow`",
        advice: "set `scanner` on a node in a region that may hold them, or remove the rule",
      });
    }
    if (state === "unreachable") {
      alerts.push({
        severity: "critical",
        kind: "scanner-unreachable",
        summary: `${node} reaches no working scanner, so its gates cannot judge new images`,
        cause: "it refuses the images that have no scan result, unless their rule has `unscanned: allow`",
        advice: "bring back a node with a scanner, let it accept writes again, or set `scanner` on another",
      });
    }
    if (this.#isFailing()) {
      alerts.push({
        severity: "critical",
        kind: "scanner-failing",
        summary: `the scanner of ${node} does not work`,
        cause: "it lacks Trivy, a vulnerability database or disk space",
        advice: "look for the cause in its log; gates refuse new images until a scan has succeeded",
      });
    }
    if (this.#isDatabaseStale()) {
      alerts.push({
        severity: "warning",
        kind: "scanner-database-stale",
        summary: `the vulnerability database of ${node} is over a week old`,
        cause: `it was built at ${new Date(this.#databaseBuiltMs).toISOString()}, so scans miss what was found since`,
        advice: "look for the failed download in its log, or update the mirror or Trivy server that it uses",
      });
    }
    return alerts;
  }

  #measure(): void {
    const { telemetry } = this.#deps;
    const state = this.#stateForGates();
    for (const cause of ["none", "unreachable"]) {
      telemetry.set(
        "meridian_gate_without_scanner",
        { cause },
        state === undefined ? undefined : Number(state === cause),
      );
    }
    const isStale = this.#databaseBuiltMs === 0 ? undefined : Number(this.#isDatabaseStale());
    telemetry.set("meridian_scanner_database_stale", NO_LABELS, isStale);
    const isFailing = this.#failingFromMs === undefined ? undefined : Number(this.#isFailing());
    telemetry.set("meridian_scanner_failing", NO_LABELS, isFailing);
  }

  /** Returns `undefined` if no rule needs scans. */
  #stateForGates(): ScannerState | undefined {
    const { policy, firstScans } = this.#deps;
    const { security, bans } = policy.current();
    const needsScans =
      security.flat().some(({ blockSeverity, awaitsFirstScan }) => blockSeverity !== undefined || awaitsFirstScan) ||
      bans.some(({ entries }) => entries.some(({ kind }) => kind === "vulnerability"));
    if (!needsScans) return undefined;
    const repo = this.#unscannable;
    const isGated = repo !== undefined && securityRulesFor(policy.current(), repo).some((rule) => rule.awaitsFirstScan);
    return isGated && firstScans.scannerState(repo) === "none" ? "none" : firstScans.scannerState();
  }

  #isFailing(): boolean {
    return this.#failingFromMs !== undefined && this.#deps.clock.monotonicMs() >= this.#failingFromMs;
  }

  #isDatabaseStale(): boolean {
    return this.#databaseBuiltMs > 0 && this.#deps.clock.wallMs() - this.#databaseBuiltMs > DATABASE_AGE_MS_MAX;
  }
}
