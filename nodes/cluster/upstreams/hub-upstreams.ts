/**
 * The registries that an edge's hub caches. With them the edge gives a request with `ns` the name that the hub would. They
 * are stored, because that name must stay the same while the hub is away.
 */
import { isDeepStrictEqual } from "node:util";
import { HUB_UPSTREAMS, type HubUpstream } from "../../../shared/crdt/hub-upstreams.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { isHub, type UpstreamRule } from "../../../shared/policy/sections/upstreams.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { within } from "../runtime/deadline.ts";
import type { UpstreamAccess } from "./upstream-access.ts";

const ANSWER_MS_MAX = 30_000;

type HubUpstreamsDeps = Pick<Ports, "timers" | "telemetry"> & {
  readonly metadata: Pick<Metadata, "self" | "reader" | "transact">;
  readonly upstreamAccess: Pick<UpstreamAccess, "isMeridian" | "upstreamsOf">;
};

export class HubUpstreams {
  readonly #deps: HubUpstreamsDeps;
  #current: readonly HubUpstream[];

  private constructor(deps: HubUpstreamsDeps, current: readonly HubUpstream[]) {
    this.#deps = deps;
    this.#current = current;
  }

  /** `rules` are the node's upstreams, among them the hub if it is an edge. */
  static async open(deps: HubUpstreamsDeps, rules: readonly UpstreamRule[]): Promise<HubUpstreams> {
    const hub = rules.find(isHub);
    const stored = hub && (await deps.metadata.reader.document(HUB_UPSTREAMS, hub.url));
    return new HubUpstreams(deps, stored?.value?.upstreams ?? []);
  }

  current(): readonly HubUpstream[] {
    return this.#current;
  }

  /** Asks `rule`, if it is a hub that has shown itself to be a Meridian, and reports that. A failure changes nothing. */
  async refresh(rule: UpstreamRule, signal: AbortSignal): Promise<boolean> {
    const { metadata, upstreamAccess, timers, telemetry } = this.#deps;
    if (!isHub(rule) || !upstreamAccess.isMeridian(rule)) return false;
    try {
      const ask = async (limit: AbortSignal) => await upstreamAccess.upstreamsOf(rule, limit);
      const upstreams = await within(timers, ANSWER_MS_MAX, ask, signal);
      if (upstreams === undefined || isDeepStrictEqual(upstreams, this.#current)) return true;
      await metadata.transact(metadata.self.node, async (transaction) => {
        await transaction.putDocument(HUB_UPSTREAMS, rule.url, { upstreams: [...upstreams] });
      });
      this.#current = upstreams;
    } catch (cause) {
      if (cause instanceof InvariantError || signal.aborted) throw cause;
      // The round itself reports an outage or a revoked login.
      telemetry.log("debug", "cannot learn the hub's upstreams", { problem: messageOf(cause) });
    }
    return true;
  }
}
