/**
 * The registries that an edge's hub caches. With them, the edge maps containerd's `ns` parameter to the same repository
 * as the hub. They are stored, because that mapping must stay the same while the hub is unreachable.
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

const TIMEOUT_MS = 30_000;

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

  /** Fetches the list if `rule` is a Meridian hub, and returns whether it is. A failure keeps the old list. */
  async refresh(rule: UpstreamRule, signal: AbortSignal): Promise<boolean> {
    const { metadata, upstreamAccess, timers, telemetry } = this.#deps;
    if (!isHub(rule) || !upstreamAccess.isMeridian(rule)) return false;
    try {
      const ask = async (limit: AbortSignal) => await upstreamAccess.upstreamsOf(rule, limit);
      const upstreams = await within(timers, TIMEOUT_MS, ask, signal);
      if (upstreams === undefined || isDeepStrictEqual(upstreams, this.#current)) return true;
      await metadata.transact(metadata.self.node, async (transaction) => {
        await transaction.putDocument(HUB_UPSTREAMS, rule.url, { upstreams: [...upstreams] });
      });
      this.#current = upstreams;
    } catch (cause) {
      if (cause instanceof InvariantError || signal.aborted) throw cause;
      // The caller's follow round already reports an outage or revoked credentials.
      telemetry.log("debug", "cannot learn the hub's upstreams", { problem: messageOf(cause) });
    }
    return true;
  }
}
