/** Counts the lazy copies that eviction could remove now. That takes a table scan, so a count is reused for a while. */
import type { SpacePriority } from "../../storage/blobs/reservation.ts";
import { detach, waitAtMost } from "../runtime/deadline.ts";
import { removalState } from "./barrier.ts";
import { createTableScan, type GcDeps } from "./gc-deps.ts";
import { sufficientReplicas, surplusCopies } from "./surplus.ts";

/** After this long a need is presumed to fit. Each of its bytes is still checked when it arrives. */
const COUNT_WAIT_MS = 3_000;
/** A count is reused for a multiple of its duration, so that refused requests keep no node busy. */
const REUSE = { factor: 20, minMs: 5_000 };

/** `committedBytes` is that of `Blobs` when the count began. */
type Count = { bytes: number; unleasedBytes: number; readonly committedBytes: number; readonly expiresAtMs: number };

export class EvictableBytes {
  readonly #deps: GcDeps;
  #last: Count | undefined;
  #counting: Promise<Count | undefined> | undefined;

  constructor(deps: GcDeps) {
    this.#deps = deps;
  }

  async read(wantedBytes: number, priority: SpacePriority): Promise<number> {
    const { config, directory, policy, blobs, clock, timers } = this.#deps;
    if (config.storage.driver !== "filesystem" || directory.reachable().length === 0) return 0;
    if (removalState(this.#deps).state !== "on" || policy.whyUnsettled() !== undefined) return 0;
    // Leases yield only below the margin of background work; see `isProtected`.
    const bytesOf = (count: Count): number => (priority === "background" ? count.unleasedBytes : count.bytes);
    if (this.#last !== undefined && clock.monotonicMs() < this.#last.expiresAtMs) {
      const bytes = bytesOf(this.#last);
      const addedBytesMax = blobs.committedBytes - this.#last.committedBytes;
      if (bytes >= wantedBytes || bytes + addedBytesMax < wantedBytes) return bytes;
    }
    this.#counting ??= waitAtMost(timers, COUNT_WAIT_MS, this.#beginCount());
    const count = await this.#counting;
    return count === undefined ? Number.POSITIVE_INFINITY : bytesOf(count);
  }

  /** Takes out bytes that were evicted, or that eviction has failed to remove. */
  subtract(bytes: number): void {
    if (this.#last === undefined) return;
    this.#last.bytes = Math.max(0, this.#last.bytes - bytes);
    this.#last.unleasedBytes = Math.max(0, this.#last.unleasedBytes - bytes);
  }

  async #beginCount(): Promise<Count> {
    const counting = this.#count().finally(() => {
      this.#counting = undefined;
    });
    detach(counting);
    return await counting;
  }

  async #count(): Promise<Count> {
    const { blobs, directory, clock, workers } = this.#deps;
    const { pins, committedBytes } = blobs;
    const startedMs = clock.monotonicMs();
    const reachable = new Set(directory.reachable().map(({ nodeInfo }) => nodeInfo.node));
    let [bytes, unleasedBytes] = [0, 0];
    for await (const { digest, size } of surplusCopies(this.#deps, true, createTableScan(this.#deps, workers.signal))) {
      if ((await pins.expiry(digest, "peer")) > pins.nowMs()) continue;
      const replicas = await sufficientReplicas(this.#deps, digest);
      if (replicas.length === 0 || !replicas.every((node) => reachable.has(node))) continue;
      bytes += size;
      if ((await pins.expiry(digest, "lease")) <= pins.nowMs()) unleasedBytes += size;
    }
    const nowMs = clock.monotonicMs();
    const expiresAtMs = nowMs + Math.max(REUSE.minMs, REUSE.factor * (nowMs - startedMs));
    this.#last = { bytes, unleasedBytes, committedBytes, expiresAtMs };
    return this.#last;
  }
}
