import { BLOCKS_API } from "../../../shared/api/blocks.ts";
import { EDGES_API } from "../../../shared/api/edges.ts";
import { pathOf } from "../../../shared/api/endpoint.ts";
import { ANONYMOUS } from "../../../shared/auth/caller.ts";
import { traceIdOf } from "../../../shared/request-id.ts";
import type { LogFields, Telemetry } from "../../ports/telemetry.ts";
import { type Listener, METHODS } from "../request/call.ts";
import type { Reply } from "../response/reply.ts";
import { PROBE_PATHS } from "../site/health.ts";
import type { Exchange } from "./exchange.ts";

export type RequestOutcome = {
  /** The status that was sent, or `CLIENT_GONE`. */
  readonly status: number;
  /** Set if the request failed. */
  readonly code: string | undefined;
  /** The cause of a 5xx or of an aborted response. */
  readonly cause?: string | undefined;
  /** Where a blob came from, as in `Meridian-Source`. */
  readonly source?: string | undefined;
  readonly sources?: Reply["sources"];
  readonly receivedBytes: number;
  readonly sentBytes: number;
  readonly durationMs: number;
  readonly isCached?: boolean;
};

/** nginx's log-only status for a client that disconnected before the response. */
export const CLIENT_GONE = 499;

const HEARTBEAT_PATHS = new Set([pathOf(EDGES_API.report), pathOf(BLOCKS_API.summary)]);
const LOGGED_PATH_LENGTH_MAX = 512;
const LOGGED_AGENT_LENGTH_MAX = 256;
const NO_ROUTE = "none";
const OTHER_METHOD = "OTHER";

/** Logs and measures each request. Logs no query and no credentials, and uses no metric label that clients choose. */
export class AccessLog {
  readonly #listener: Listener;
  readonly #telemetry: Telemetry;

  constructor(listener: Listener, telemetry: Telemetry) {
    this.#listener = listener;
    this.#telemetry = telemetry;
  }

  record(exchange: Exchange, outcome: RequestOutcome): void {
    const { status, receivedBytes, sentBytes, durationMs } = outcome;
    const telemetry = this.#telemetry;
    const route = exchange.route?.path ?? NO_ROUTE;
    const method = METHODS.find((known) => known === exchange.request.method) ?? OTHER_METHOD;
    telemetry.count("meridian_http_requests_total", { method, route, code: String(status) });
    telemetry.observe("meridian_http_request_duration_seconds", { method, route }, durationMs / 1000);
    if (receivedBytes > 0) telemetry.count("meridian_http_received_bytes_total", { route }, receivedBytes);
    if (sentBytes > 0) telemetry.count("meridian_http_sent_bytes_total", { route }, sentBytes);
    const isHeartbeat = HEARTBEAT_PATHS.has(route) && status === 200;
    // Health checks, scrapes and the reports and polls of edges come every few seconds, so they are only logged at `debug`.
    const level = this.#listener === "ops" || PROBE_PATHS.has(route) || isHeartbeat ? "debug" : "info";
    telemetry.log(level, "request", () => fieldsOf(exchange, outcome, route));
  }
}

function fieldsOf(
  { request, rawTarget, params, caller, source, trace }: Exchange,
  outcome: RequestOutcome,
  route: string,
): LogFields {
  const query = rawTarget.indexOf("?");
  const sources = outcome.sources?.();
  // The log omits what is undefined. Spreads would give the object many shapes, and cost as much as its serialization.
  return {
    requestId: trace.id,
    traceId: traceIdOf(request.headers["traceparent"]),
    method: request.method,
    path: rawTarget.slice(0, Math.min(query < 0 ? rawTarget.length : query, LOGGED_PATH_LENGTH_MAX)),
    route,
    status: outcome.status,
    code: outcome.code,
    durationMs: Math.round(outcome.durationMs * 10) / 10,
    waitedMs: trace.waitedMs(),
    receivedBytes: outcome.receivedBytes,
    sentBytes: outcome.sentBytes,
    remote: source.address,
    forwardedBy: source.forwardedBy?.slice(0, LOGGED_AGENT_LENGTH_MAX),
    userAgent: request.headers["user-agent"]?.slice(0, LOGGED_AGENT_LENGTH_MAX),
    actor: caller?.name === ANONYMOUS ? undefined : caller?.name,
    cause: outcome.cause,
    source: outcome.source,
    sources: sources !== undefined && Object.keys(sources).some((name) => name !== "local") ? sources : undefined,
    cached: outcome.isCached === true ? true : undefined,
    repository: params?.get("name"),
  };
}
