/**
 * Slows a client's upload to the copies that a write concern may need, so that little is left for the manifest to wait
 * for. A region *keeps up* while it lacks no more than it has received in about the last two seconds, the *lag*.
 *
 * A region is *stalled* if the client has waited for it without result. The next candidate then takes its place, and if
 * too few are left, the client runs at full speed. Only the client's waits count, so its own pauses stall no region.
 * The sender decides this alone, because a streamer may not know that its storage hangs.
 *
 * Later uploads do not wait for a stalled region either, or each layer of each push would wait anew. That ends when the
 * region shows that it can store a layer. Merely receiving one does not show this if it has a bucket.
 */
import type { Region } from "../../../shared/cluster/identity.ts";
import { UPLOAD_PACED_BYTES_PER_SECOND_MIN } from "../../../shared/limits.ts";
import type { StreamerReport } from "../../ports/offers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { ReceivedChunk } from "../../storage/uploads/upload-observer.ts";
import { Notifier } from "../runtime/notifier.ts";

const MIB = 1024 * 1024;
/** A region may be behind by what it receives in this time, or in a quarter of the concern's timeout if that is less. */
const LAG_MS_MAX = 2_000;
/** A shorter time would turn a copy's first chunk into a huge rate. */
const AGE_MS_MIN = 100;
/** A region is stalled if it stays below the rate while the client waits this long, or the concern's timeout if less. */
const STALL_MS_MAX = 5_000;
/** Above the lowest rate, at which a streamer goes on receiving even when its bucket hangs. */
const STALL_BYTES_PER_MS = (1.2 * UPLOAD_PACED_BYTES_PER_SECOND_MIN) / 1000;
/** How long later uploads rely on a stall. */
const STALL_TTL_MS = 60_000;
/**
 * containerd waits 30 s for the response after it has written its last byte, when socket buffers and proxies may still
 * hold `bytes` of the body. So that much is read within `ms`, however slow the link is.
 */
const BODY_TAIL = { bytes: 16 * MIB, ms: 16_000 };
/** How long the response to such a body may then be delayed, in addition to the time that its tail has not used. */
const RESPONSE_DELAY_MS = 8_000;

/** `needed` counts the regions besides this one. `candidates` may serve as those, the best first. */
export type PacingPlan = {
  readonly needed: number;
  readonly timeoutMs: number;
  readonly candidates: readonly Region[];
};

type CopyReport = Omit<StreamerReport, "upload"> & {
  /** When the copy began, or minus infinity if its first bytes say nothing about the link. */
  readonly sinceMs: number;
};

type Copy = CopyReport & {
  /** The bytes received lately, decaying exponentially from `recentAtMs`. */
  recentBytes: number;
  recentAtMs: number;
  /** How long the client has waited, and what was received or stored, since the region last showed progress. */
  waitedMs: number;
  progressBytes: number;
  progressAtMs: number;
};

export type PacingDeps = Pick<Ports, "clock" | "timers"> & {
  /** The size from which an upload is paced. A region may always be behind by half of it, which keeps the link busy. */
  readonly pacedBytesMin: number;
  /** When each region stalled, unless it has recovered. All uploads of a node share this. */
  readonly stalls: Map<Region, number>;
};

export class UploadPacing {
  plan: PacingPlan;
  readonly #deps: PacingDeps;
  readonly #uploadedBytes: () => number;
  readonly #copies = new Map<Region, Copy>();
  readonly #changed = new Notifier();
  readonly #startedAtMs: number;
  #tailSinceMs: number | undefined;

  constructor(deps: PacingDeps, plan: PacingPlan, uploadedBytes: () => number) {
    this.#deps = deps;
    this.plan = plan;
    this.#startedAtMs = deps.clock.monotonicMs();
    this.#uploadedBytes = uploadedBytes;
  }

  /**
   * The regions whose copies have client priority. They are no more than needed, because they bypass bandwidth limits.
   * A stalled region that nothing replaces stays among them, so that it can recover.
   */
  get urgentRegions(): readonly Region[] {
    return [...new Set([...this.#working(), ...this.plan.candidates])].slice(0, this.plan.needed);
  }

  isKeepingUp(region: Region): boolean {
    const copy = this.#copyOf(region);
    // A copy that began less than the lag ago is credited with what it would have received in all of that time.
    const ageMs = Math.max(AGE_MS_MIN, this.#deps.clock.monotonicMs() - copy.sinceMs);
    const allowedBytes = this.#recentBytesOf(copy) / (1 - Math.exp(-ageMs / this.#lagMs));
    return this.#uploadedBytes() - copy.receivedBytes <= Math.max(this.#deps.pacedBytesMin / 2, allowedBytes);
  }

  report(region: Region, report: CopyReport): void {
    const copy = this.#copyOf(region);
    const nowMs = this.#deps.clock.monotonicMs();
    const addedBytes = Math.max(0, report.receivedBytes - copy.receivedBytes);
    const storedBytes = Math.max(0, report.storingProgressBytes - copy.storingProgressBytes);
    Object.assign(copy, report, { recentBytes: this.#recentBytesOf(copy) + addedBytes, recentAtMs: nowMs });
    copy.progressBytes += addedBytes + storedBytes;
    this.#changed.notify();

    const mayHang = copy.isStoring && addedBytes === 0;
    const hasCaughtUp = copy.receivedBytes === this.#uploadedBytes() && !mayHang;
    if (!hasCaughtUp && copy.progressBytes < STALL_BYTES_PER_MS * this.#stallMs) return;
    const wasStalled = copy.waitedMs >= this.#stallMs;
    const wasTooSlow = !hasCaughtUp && nowMs - copy.progressAtMs > this.#stallMs;
    Object.assign(copy, { progressBytes: 0, progressAtMs: nowMs });
    if (wasStalled && wasTooSlow) return;
    copy.waitedMs = 0;
    if (wasStalled || !copy.isStoring) this.#deps.stalls.delete(region);
  }

  /** Waits while too few regions keep up, but no longer than the chunk takes at the lowest rate. */
  async admit({ bytes, bodyBytes, unreadBytes }: ReceivedChunk, signal: AbortSignal): Promise<void> {
    const isTail = unreadBytes < BODY_TAIL.bytes;
    if (isTail) this.#tailSinceMs ??= this.#deps.clock.monotonicMs();
    const tailBytes = isTail ? Math.min(bodyBytes, BODY_TAIL.bytes) : 0;
    const bytesPerMs = Math.max(UPLOAD_PACED_BYTES_PER_SECOND_MIN / 1000, tailBytes / BODY_TAIL.ms);
    // A fast link would stand idle if the client had to wait for the first reports.
    if (this.#uploadedBytes() <= 2 * this.#deps.pacedBytesMin) return;
    await this.#waitFor((region) => this.isKeepingUp(region), bytes / bytesPerMs, signal);
  }

  /**
   * Delays the response for regions that the lowest rate has left behind, or that have yet to move their copy to a bucket.
   * Clients that send the digest in a request of its own already wait as long as this node's bucket needs.
   */
  async awaitCopies(hasBody: boolean, signal: AbortSignal): Promise<void> {
    const nowMs = this.#deps.clock.monotonicMs();
    const unusedMs = Math.max(0, (this.#tailSinceMs ?? Number.NEGATIVE_INFINITY) + BODY_TAIL.ms - nowMs);
    const limitMs = hasBody ? RESPONSE_DELAY_MS + unusedMs : Number.POSITIVE_INFINITY;
    await this.#waitFor((region) => this.isKeepingUp(region) && !this.#copyOf(region).isStoring, limitMs, signal);
  }

  /** Any region counts, urgent or not, so the client is as fast as the fastest regions that meet the concern. */
  async #waitFor(isReady: (region: Region) => boolean, limitMs: number, signal: AbortSignal): Promise<void> {
    const { clock, timers, stalls } = this.#deps;
    const endMs = clock.monotonicMs() + limitMs;
    while (!signal.aborted) {
      const working = this.#working();
      const behind = working.filter((region) => !isReady(region));
      const { needed } = this.plan;
      const startMs = clock.monotonicMs();
      if (working.length < needed || working.length - behind.length >= needed || startMs >= endMs) return;
      const awaited = this.urgentRegions.filter((region) => behind.includes(region));
      await this.#changed.nextWithin(timers, Math.min(endMs - startMs, this.#stallMs / 10), signal);
      for (const region of awaited) {
        const copy = this.#copyOf(region);
        copy.waitedMs += clock.monotonicMs() - startMs;
        if (copy.waitedMs >= this.#stallMs) stalls.set(region, clock.monotonicMs());
      }
      // The caller has to invite the region that replaces a stalled one.
      if (this.#working().length < working.length) return;
    }
  }

  #working(): readonly Region[] {
    return this.plan.candidates.filter((region) => !this.#isStalled(region));
  }

  #isStalled(region: Region): boolean {
    const { stalls, clock } = this.#deps;
    const stalledAtMs = stalls.get(region) ?? Number.NEGATIVE_INFINITY;
    const isInherited = stalledAtMs <= this.#startedAtMs && clock.monotonicMs() < stalledAtMs + STALL_TTL_MS;
    return isInherited || this.#copyOf(region).waitedMs >= this.#stallMs;
  }

  get #stallMs(): number {
    return Math.min(STALL_MS_MAX, this.plan.timeoutMs);
  }

  get #lagMs(): number {
    return Math.min(LAG_MS_MAX, this.plan.timeoutMs / 4);
  }

  #recentBytesOf({ recentBytes, recentAtMs }: Copy): number {
    return recentBytes * Math.exp((recentAtMs - this.#deps.clock.monotonicMs()) / this.#lagMs);
  }

  #copyOf(region: Region): Copy {
    return this.#copies.getOrInsertComputed(region, () => ({
      receivedBytes: 0,
      recentBytes: 0,
      recentAtMs: this.#deps.clock.monotonicMs(),
      waitedMs: 0,
      progressBytes: 0,
      progressAtMs: this.#deps.clock.monotonicMs(),
      isStoring: false,
      storingProgressBytes: 0,
      sinceMs: Number.NEGATIVE_INFINITY,
    }));
  }
}
