/**
 * Rate-limits the ops (replicated writes) that this node makes for its clients. Every op goes to every node of the
 * cluster, so one client that writes in a loop burdens the links and disks of all regions. Only the node that receives
 * the write can still reject it. The limit is checked at a transaction's first write, so any excess delays the next
 * transaction.
 *
 * Source: Fly.io, "A Global State Store" (2025), whose retry loop filled every uplink, and their fix.
 */
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { type Rate, TokenBucket } from "../../protocol/token-bucket.ts";

export type WriteRateDeps = {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly telemetry: Pick<Telemetry, "count">;
  /** How many ops may be made; unlimited when `undefined`. */
  readonly rate: Rate | undefined;
};

export class WriteRate {
  readonly #deps: WriteRateDeps;
  readonly #bucket: TokenBucket | undefined;

  constructor(deps: WriteRateDeps) {
    this.#deps = deps;
    this.#bucket = deps.rate === undefined ? undefined : new TokenBucket(deps.rate, deps.clock.monotonicMs());
  }

  get hasCapacity(): boolean {
    return this.#waitMs() === 0;
  }

  /** @throws {RegistryError} `TOOMANYREQUESTS`, with a retry delay, if one more op would exceed the rate. */
  expectCapacity(): void {
    const waitMs = this.#waitMs();
    if (waitMs === 0) return;
    this.#deps.telemetry.count("meridian_writes_limited_total", {});
    throw new RegistryError(
      "TOOMANYREQUESTS",
      { changesPerSecond: this.#deps.rate?.perSecond },
      {
        message: "too many changes on this node in a short time (limits.changesPerSecond)",
        retryAfterSeconds: Math.ceil(waitMs / 1000),
      },
    );
  }

  spend(): void {
    this.#bucket?.spend(1, this.#deps.clock.monotonicMs());
  }

  #waitMs(): number {
    return this.#bucket?.readyInMs(1, this.#deps.clock.monotonicMs()) ?? 0;
  }
}
