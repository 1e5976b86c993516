/**
 * Counts the lazy copies that eviction could remove now. That takes a table scan, so a count is reused for a while.
 *
 * A refused upload loses all its bytes. So an upload also counts on the copies whose replicas have only just become
 * unreachable, as a busy or restarting node does, and waits for them.
 */
import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { SpacePriority } from "../../storage/blobs/reservation.ts";
import { detach, waitAtMost } from "../runtime/deadline.ts";
import { removalState } from "./barrier.ts";
import { createTableScan, type GcDeps } from "./gc-deps.ts";
import { sufficientReplicas, surplusCopies } from "./surplus.ts";

/** How long a write waits for eviction, which may itself wait for a collection cycle. Proxies allow a minute. */
export const RECLAIM_WAIT_MS = 30_000;
/** After this long a need is presumed to fit. Each of its bytes is still checked when it arrives. */
const COUNT_WAIT_MS = 3_000;
/** A count is reused for a multiple of its duration, so that refused requests keep no node busy. */
const REUSE = { factor: 20, minMs: 5_000 };

const PRIORITIES = ["upload", "transfer", "background"] as const;
type BytesByPriority = Record<(typeof PRIORITIES)[number], number>;

/** `committedBytes` is that of `Blobs` when the count began. */
type Count = { readonly bytes: BytesByPriority; readonly committedBytes: number; readonly expiresAtMs: number };

export class EvictableBytes {
  readonly #deps: GcDeps;
  #last: Count | undefined;
  #counting: Promise<Count | undefined> | undefined;

  constructor(deps: GcDeps) {
    this.#deps = deps;
  }

  async read(wantedBytes: number, priority: SpacePriority): Promise<number> {
    const { config, policy, blobs, clock, timers } = this.#deps;
    if (priority === "prefetch" || config.storage.driver !== "filesystem" || this.#expectedPeers().size === 0) return 0;
    if (removalState(this.#deps).state !== "on" || policy.whyUnsettled() !== undefined) return 0;
    if (this.#last !== undefined && clock.monotonicMs() < this.#last.expiresAtMs) {
      const bytes = this.#last.bytes[priority];
      const addedBytesMax = blobs.committedBytes - this.#last.committedBytes;
      if (bytes >= wantedBytes || bytes + addedBytesMax < wantedBytes) return bytes;
    }
    this.#counting ??= waitAtMost(timers, COUNT_WAIT_MS, this.#beginCount());
    const count = await this.#counting;
    return count === undefined ? Number.POSITIVE_INFINITY : count.bytes[priority];
  }

  /** Takes out bytes that were evicted, or that eviction has failed to remove. */
  subtract(bytes: number): void {
    if (this.#last === undefined) return;
    for (const priority of PRIORITIES) this.#last.bytes[priority] = Math.max(0, this.#last.bytes[priority] - bytes);
  }

  /** Returns the peers that are reachable, or were until lately. */
  #expectedPeers(): ReadonlySet<NodeId> {
    const { directory, clock } = this.#deps;
    const lost = directory
      .peers()
      .filter(({ reachability }) => reachability === "unreachable")
      .filter(({ sinceMs }) => clock.monotonicMs() - sinceMs < RECLAIM_WAIT_MS);
    return new Set([...directory.reachable(), ...lost].flatMap(({ nodeInfo }) => nodeInfo?.node ?? []));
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
    const expected = this.#expectedPeers();
    const bytes: BytesByPriority = { upload: 0, transfer: 0, background: 0 };
    for await (const { digest, size } of surplusCopies(this.#deps, true, createTableScan(this.#deps, workers.signal))) {
      if ((await pins.expiry(digest, "peer")) > pins.nowMs()) continue;
      const replicas = await sufficientReplicas(this.#deps, digest);
      if (replicas.length === 0 || !replicas.every((node) => expected.has(node))) continue;
      bytes.upload += size;
      if (!replicas.every((node) => reachable.has(node))) continue;
      bytes.transfer += size;
      // Leases yield only below the margin of background work; see `isProtected`.
      if ((await pins.expiry(digest, "lease")) <= pins.nowMs()) bytes.background += size;
    }
    const nowMs = clock.monotonicMs();
    const expiresAtMs = nowMs + Math.max(REUSE.minMs, REUSE.factor * (nowMs - startedMs));
    this.#last = { bytes, committedBytes, expiresAtMs };
    return this.#last;
  }
}
