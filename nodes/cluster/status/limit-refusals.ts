/** Tells the operator which limit has made the node refuse clients: in a metric, in the log and in `status`. */
import type { AlertJson } from "../../../shared/api/cluster.ts";
import type { Ports } from "../../ports/ports.ts";

const LIMITS = ["ulimit -n", "limits.connections", "limits.connectionsPerClient"] as const;
const LOG_PERIOD_MS = 60_000;
/** How long the alert stays after the last refusal. */
const ALERT_MS = 15 * 60_000;

export type ClientLimit = (typeof LIMITS)[number];

type LimitRefusalsDeps = Pick<Ports, "clock" | "telemetry"> & { readonly self: { readonly node: string } };

export class LimitRefusals {
  readonly #deps: LimitRefusalsDeps;
  readonly #latest = new Map<ClientLimit, { readonly refusedMs: number; readonly loggedMs: number }>();

  constructor(deps: LimitRefusalsDeps) {
    this.#deps = deps;
    // Prometheus misses the first increase of a series that does not begin at 0.
    for (const limit of LIMITS) deps.telemetry.count("meridian_http_limit_refusals_total", { limit }, 0);
  }

  record(limit: ClientLimit, remote: string | undefined): void {
    const { clock, telemetry } = this.#deps;
    const refusedMs = clock.monotonicMs();
    const loggedMs = this.#latest.get(limit)?.loggedMs ?? Number.NEGATIVE_INFINITY;
    const shouldLog = refusedMs - loggedMs >= LOG_PERIOD_MS;
    this.#latest.set(limit, { refusedMs, loggedMs: shouldLog ? refusedMs : loggedMs });
    telemetry.count("meridian_http_limit_refusals_total", { limit });
    if (shouldLog) telemetry.log("warn", "clients are refused at a limit", { advice: adviceFor(limit), remote });
  }

  alerts(): readonly AlertJson[] {
    const sinceMs = this.#deps.clock.monotonicMs() - ALERT_MS;
    return [...this.#latest]
      .filter(([, { refusedMs }]) => refusedMs > sinceMs)
      .map(([limit]) => ({
        severity: "warning",
        kind: "clients-refused",
        summary: `${this.#deps.self.node} has refused clients at a limit in the last 15 minutes`,
        advice: adviceFor(limit),
      }));
  }
}

function adviceFor(limit: ClientLimit): string {
  return `raise ${limit}${limit === "limits.connectionsPerClient" ? ", or add a proxy to trustedProxies" : ""}`;
}
