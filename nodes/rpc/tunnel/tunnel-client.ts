/** Opens tunnels to the nodes of other regions, through the URLs of their registries. */

import { once } from "node:events";
import type { Agent } from "node:https";
import type { Duplex } from "node:stream";
import { LRUCache } from "lru-cache";
import type { AlertJson } from "../../../shared/api/cluster.ts";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { USER_AGENT } from "../../../shared/version.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { AttemptBudget, firstToOpen } from "./first-to-open.ts";
import { type LookupOptions, TUNNEL_PATH, WEBSOCKET_OPTIONS } from "./websocket.ts";

const STATUS_HINT =
  "the node must be running with peers.tunnel, and every proxy in front of it must pass WebSocket upgrades for /peer/";
const CERTIFICATE_HINT = "if a private CA has signed that certificate, name its file in NODE_EXTRA_CA_CERTS";
/** A link that still fails tries again well within this time. */
const ALERT_TTL_MS = 15_000;

export type TunnelClientDeps = {
  readonly node: NodeId;
  /** Returns the agent for `https:` URLs, which knows the trusted CAs and the proxy. */
  readonly httpsAgent: () => Agent;
  readonly lookup: LookupOptions;
  readonly telemetry: Pick<Telemetry, "log">;
};

export class TunnelClient {
  readonly #deps: TunnelClientDeps;
  /** Links retry several times a second, so each failure is logged once a minute. */
  readonly #logged = new LRUCache<string, true>({ max: 1_000, ttl: 60_000 });
  /** The last refusal by each region's URL. */
  readonly #alerts = new LRUCache<string, AlertJson>({ max: 1_000, ttl: ALERT_TTL_MS });
  readonly #budgets = new LRUCache<string, AttemptBudget>({ max: 1_000, memoMethod: () => new AttemptBudget() });

  constructor(deps: TunnelClientDeps) {
    this.#deps = deps;
  }

  /** Resolves when the region has connected the tunnel to the node's peer listener. */
  async open(origin: string, node: NodeId | undefined, signal: AbortSignal): Promise<Duplex> {
    const url = `${origin}${TUNNEL_PATH}${node ?? ""}`;
    try {
      const budget = this.#budgets.memo(origin);
      const stream = await firstToOpen(async (attempt) => await this.#upgrade(url, attempt), budget, signal);
      this.#alerts.delete(origin);
      return stream;
    } catch (cause) {
      const reason: unknown = signal.reason;
      this.#raiseIfRefused(origin, messageOf(cause));
      if (!signal.aborted) this.#logFailure(url, messageOf(cause));
      else if (reason instanceof Error && reason.name === "TimeoutError") this.#logFailure(url, "it timed out");
      throw cause;
    }
  }

  alerts(): readonly AlertJson[] {
    return [...this.#alerts.values()];
  }

  async #upgrade(url: string, signal: AbortSignal): Promise<Duplex> {
    const { httpsAgent, lookup } = this.#deps;
    // Loaded lazily: many clusters have no tunnels.
    const { createWebSocketStream, WebSocket } = await import("ws");
    const agent = url.startsWith("https:") ? httpsAgent() : undefined;
    signal.throwIfAborted();

    const options = { ...WEBSOCKET_OPTIONS, ...lookup, agent, headers: { "user-agent": USER_AGENT } };
    const webSocket = new WebSocket(url, options);
    const stream = createWebSocketStream(webSocket).on("error", () => undefined);
    try {
      await once(webSocket, "open", { signal });
    } catch (cause) {
      stream.destroy();
      throw cause;
    }
    return stream;
  }

  /** A region that does not answer at all is reported as unreachable, which says as much. */
  #raiseIfRefused(origin: string, cause: string): void {
    const advice = hintFor(cause);
    if (advice === undefined) return;
    const summary = `${this.#deps.node} cannot open a tunnel to ${origin}`;
    this.#alerts.set(origin, { severity: "warning", kind: "tunnel-failing", summary, cause, advice });
  }

  #logFailure(url: string, problem: string): void {
    const key = `${url} ${problem}`;
    if (this.#logged.has(key)) return;
    this.#logged.set(key, true);
    this.#deps.telemetry.log("warn", "cannot open a tunnel to a peer", { url, problem, hint: hintFor(problem) });
  }
}

function hintFor(problem: string): string | undefined {
  if (problem.startsWith("Unexpected server response")) return STATUS_HINT;
  return /self-signed|unable to (?:verify|get)/.test(problem) ? CERTIFICATE_HINT : undefined;
}
