/**
 * The registries that an edge's hub caches. With them, the edge maps containerd's `ns` parameter to the same repository
 * as the hub. They are stored, because that mapping must stay the same while the hub is unreachable.
 */
import { isDeepStrictEqual } from "node:util";
import { HUB_UPSTREAMS, type HubUpstream } from "../../../shared/crdt/hub-upstreams.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { isHub, type UpstreamRule } from "../../../shared/policy/sections/upstreams.ts";
import { upstreamForHost } from "../../../shared/policy/upstream-names.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { withTimeout } from "../runtime/deadline.ts";
import type { UpstreamAccess } from "./upstream-access.ts";

const TIMEOUT_MS = 30_000;
/** Revalidation blocks a pull, so it has a short timeout and backs off while the hub is down. */
const REVALIDATION = { timeoutMs: 1_500, intervalMs: 5_000, backoffMs: 60_000 };

type StoredList = { upstreams: HubUpstream[]; isUnknown?: boolean };

type HubUpstreamsDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly metadata: Pick<Metadata, "self" | "reader" | "transact">;
  readonly upstreamAccess: Pick<UpstreamAccess, "isMeridian" | "upstreamsOf">;
};

export class HubUpstreams {
  readonly #deps: HubUpstreamsDeps;
  readonly #hub: UpstreamRule | undefined;
  #stored: StoredList | undefined;
  #revalidation: Promise<void> | undefined;
  #nextRevalidationMs = -Infinity;

  private constructor(deps: HubUpstreamsDeps, hub: UpstreamRule | undefined, stored: StoredList | undefined) {
    this.#deps = deps;
    this.#hub = hub;
    this.#stored = stored;
  }

  /** `rules` are the node's upstreams, among them the hub if it is an edge. */
  static async open(deps: HubUpstreamsDeps, rules: readonly UpstreamRule[]): Promise<HubUpstreams> {
    const hub = rules.find(isHub);
    const stored = hub && (await deps.metadata.reader.document(HUB_UPSTREAMS, hub.url));
    return new HubUpstreams(deps, hub, stored?.value);
  }

  /** Returns `undefined` if the hub runs Meridian but its list has never been fetched successfully. */
  current(): readonly HubUpstream[] | undefined {
    return this.#stored?.isUnknown === true ? undefined : (this.#stored?.upstreams ?? []);
  }

  /** Fetches the list if `rule` is a Meridian hub. A failure keeps the old list. */
  async refresh(rule: UpstreamRule, signal: AbortSignal): Promise<void> {
    if (isHub(rule) && this.#deps.upstreamAccess.isMeridian(rule)) {
      await this.#fetch(rule, TIMEOUT_MS, signal);
    }
  }

  /** Fetches the list if `host` may be an upstream that the hub has added. Returns `undefined` if no fetch is due. */
  revalidate(host: string | undefined): Promise<void> | undefined {
    const [hub, { clock }] = [this.#hub, this.#deps];
    if (hub === undefined || host === undefined || clock.monotonicMs() < this.#nextRevalidationMs) return undefined;
    if (upstreamForHost([hub, ...(this.current() ?? [])], host) !== undefined) return undefined;
    const run = async (): Promise<void> => {
      const succeeded = await this.#fetch(hub, REVALIDATION.timeoutMs);
      this.#nextRevalidationMs = clock.monotonicMs() + (succeeded ? REVALIDATION.intervalMs : REVALIDATION.backoffMs);
      this.#revalidation = undefined;
    };
    this.#revalidation ??= run();
    return this.#revalidation;
  }

  /** Returns whether the hub sent its list. */
  async #fetch(rule: UpstreamRule, timeoutMs: number, signal?: AbortSignal): Promise<boolean> {
    const { metadata, upstreamAccess, timers, telemetry } = this.#deps;
    const logFailure = (cause: unknown): undefined => {
      if (cause instanceof InvariantError || signal?.aborted === true) throw cause;
      // Debug level, because the hub's follower already reports outages and revoked credentials.
      telemetry.log("debug", "cannot learn the hub's upstreams", { problem: messageOf(cause) });
    };
    const request = async (deadline: AbortSignal) => await upstreamAccess.upstreamsOf(rule, deadline);
    const upstreams = await withTimeout(timers, timeoutMs, request, signal).catch(logFailure);
    if (upstreams === undefined && (this.#stored !== undefined || !upstreamAccess.isMeridian(rule))) return false;
    const list = upstreams === undefined ? { upstreams: [], isUnknown: true } : { upstreams: [...upstreams] };
    const store = async (): Promise<void> => {
      await metadata.transact(metadata.self.node, async (transaction) => {
        await transaction.putDocument(HUB_UPSTREAMS, rule.url, list);
      });
      this.#stored = list;
    };
    if (!isDeepStrictEqual(list, this.#stored)) await store().catch(logFailure);
    return upstreams !== undefined;
  }
}
