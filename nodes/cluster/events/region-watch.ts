/** Records an event when no node of another region has been reachable for a while, and when one is again. */
import type { Region } from "../../../shared/cluster/identity.ts";
import type { Ports } from "../../ports/ports.ts";
import type { EventStore } from "../../storage/events/event-store.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Membership } from "../membership/membership.ts";
import { otherMembers } from "../membership/other-members.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import { Notifier } from "../runtime/notifier.ts";
import { RETRY_PAUSE_MS_MAX, type Worker } from "../runtime/worker.ts";

/** Long enough that a start of this node, or a broken connection, is not reported as an outage. */
const UNREACHABLE_MS_MIN = 5_000;

export type RegionWatchDeps = Pick<Ports, "clock" | "timers"> & {
  readonly metadata: Pick<Metadata, "self" | "transact" | "fenceReason">;
  readonly store: EventStore;
  readonly directory: Pick<PeerDirectory, "peers" | "reachable" | "onChanged">;
  readonly membership: Pick<Membership, "members" | "onChanged">;
};

export class RegionWatch implements Worker {
  readonly name = "region-events";
  readonly retryMs = (): number => RETRY_PAUSE_MS_MAX;
  readonly #deps: RegionWatchDeps;
  readonly #changed = new Notifier();
  /** When each region that is unreachable, and not yet reported, counts as down. */
  #downAtMs = new Map<Region, number>();
  /** The regions reported as down. They are stored, so that an outage's end is reported even after a restart. */
  #reported: Set<string> | undefined;

  constructor(deps: RegionWatchDeps) {
    this.#deps = deps;
    for (const source of [deps.directory, deps.membership]) source.onChanged(() => this.#changed.notify());
  }

  async waitForWork(signal: AbortSignal): Promise<void> {
    const { clock, timers, metadata } = this.#deps;
    if (this.#downAtMs.size === 0 || metadata.fenceReason() !== undefined) return await this.#changed.next(signal);
    await this.#changed.nextWithin(timers, Math.min(...this.#downAtMs.values()) - clock.monotonicMs(), signal);
  }

  async work(): Promise<"idle"> {
    const { metadata, store, directory, membership, clock } = this.#deps;
    if (metadata.fenceReason() !== undefined) return "idle";
    this.#reported ??= new Set(await store.unreachableRegions());
    const nowMs = clock.monotonicMs();
    const reachable = new Set(directory.reachable().map(({ nodeInfo }) => nodeInfo.region));
    const regions = new Set(otherMembers(directory, membership).map(({ region }) => region));
    regions.delete(metadata.self.region);
    const lost = [...regions.difference(reachable).difference(this.#reported)];
    this.#downAtMs = new Map(lost.map((region) => [region, this.#downAtMs.get(region) ?? nowMs + UNREACHABLE_MS_MIN]));

    for (const peerRegion of regions) {
      const isReachable = reachable.has(peerRegion);
      const isDown = nowMs >= (this.#downAtMs.get(peerRegion) ?? Number.POSITIVE_INFINITY);
      const hasChanged = this.#reported.has(peerRegion) ? isReachable : isDown;
      if (!hasChanged) continue;
      const reported: Set<string> = this.#reported.symmetricDifference(new Set([peerRegion]));
      await metadata.transact(metadata.self.node, async (transaction) => {
        await transaction.recordEvent(isReachable ? "region.reachable" : "region.unreachable", { peerRegion });
        transaction.events.setUnreachableRegions([...reported]);
      });
      this.#reported = reported;
      this.#downAtMs.delete(peerRegion);
    }
    return "idle";
  }
}
