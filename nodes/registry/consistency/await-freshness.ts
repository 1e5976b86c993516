import { VERSION_RETRY_AFTER_SECONDS, VERSION_WAIT_MS_MAX } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { ClusterView } from "../../cluster/status/cluster-view.ts";
import type { Timers } from "../../ports/timers.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { isReadStale, type ReadTarget } from "./read-behind.ts";

const MAX_STALENESS = /^(0|[1-9]\d{0,9})$/;
const POLL_MS = 50;

export type AwaitFreshnessDeps = {
  readonly clusterView: Pick<ClusterView, "stalenessMs">;
  readonly metadata: Pick<Metadata, "reader" | "unapplied">;
  readonly timers: Timers;
  readonly versionWaitMsMax?: number | undefined;
};

export type FreshnessRequest = ReadTarget & { readonly maxMs: string };

/**
 * Bounded staleness: delays a read until this node's state is as recent as the client requires. Where a causal token
 * names specific writes, this requires every writing node to have confirmed recently that all its writes are here. A
 * write that is received but not yet visible may be of any age, so the read waits for that too.
 */
export class AwaitFreshness {
  readonly #deps: AwaitFreshnessDeps;

  constructor(deps: AwaitFreshnessDeps) {
    this.#deps = deps;
  }

  /**
   * Returns an upper bound on the staleness of a read that starts now, or infinity if unknown. It is unknown while the
   * node waits for a newer manifest, or has a change that it cannot apply.
   */
  async stalenessMs(read: ReadTarget): Promise<number> {
    const { clusterView, metadata } = this.#deps;
    const receivedAgeMs = clusterView.stalenessMs();
    return (await isReadStale(metadata, read, () => true)) ? Number.POSITIVE_INFINITY : receivedAgeMs;
  }

  /** @throws {RegistryError} `UNAVAILABLE` when the state stays too old; `UNSUPPORTED` (400) for an invalid `maxMs`. */
  async run({ maxMs, ...read }: FreshnessRequest, signal: AbortSignal): Promise<void> {
    if (!MAX_STALENESS.test(maxMs)) {
      const message = "Meridian-Max-Staleness-Ms must be a number of milliseconds";
      throw new RegistryError("UNSUPPORTED", undefined, { status: 400, message });
    }
    const { timers, versionWaitMsMax = VERSION_WAIT_MS_MAX } = this.#deps;
    for (let waitedMs = 0; ; waitedMs += POLL_MS) {
      const stalenessMs = Math.ceil(await this.stalenessMs(read));
      if (stalenessMs <= Number(maxMs)) return;
      if (waitedMs >= versionWaitMsMax) {
        throw new RegistryError("UNAVAILABLE", Number.isFinite(stalenessMs) ? { stalenessMs } : undefined, {
          message: "this node may be more out of date than Meridian-Max-Staleness-Ms allows",
          retryAfterSeconds: VERSION_RETRY_AFTER_SECONDS,
        });
      }
      await timers.sleep(POLL_MS, signal);
    }
  }
}
