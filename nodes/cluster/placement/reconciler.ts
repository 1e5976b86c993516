/**
 * Makes this node's disk match the policy. Each node works out its own share from the replicated metadata and pulls what
 * it lacks, so there is no coordinator and no state that a crash could lose. It never removes a blob.
 *
 * In steady state it looks only at the images that a commit touched. It sweeps over all images at start, after the policy
 * or the ring has changed, and when changes came faster than it could remember them.
 */
import { NO_LABELS } from "../../../shared/api/metrics.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Timer, Timers } from "../../ports/timers.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import { blobChangesIn, DirtyManifests } from "../../storage/images/image-changes.ts";
import { blobsIn, type Image, type Images } from "../../storage/images/images.ts";
import type { ManifestName, SizedBlob } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Write } from "../../storage/metadata/writes.ts";
import type { Membership } from "../membership/membership.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import { Notifier } from "../runtime/notifier.ts";
import { Tasks } from "../runtime/tasks.ts";
import type { FetchBlob } from "../transfer/fetch-blob.ts";
import { type CopyQueue, RETRY_MS_MAX } from "./copy-queue.ts";
import type { DiskBudget } from "./disk-budget.ts";
import { isStaying } from "./keep-promises.ts";
import type { PlacementMap } from "./placement-map.ts";

/** A sweep waits while a lane is this long. New pushes may make it twice as long; beyond that a sweep finds them. */
const BACKLOG_MAX = 1_000;
/** After a batch of changes the reconciler rests this many times as long as it worked, which batches a flood of them. */
const REST_FACTOR = 4;
const REST_MS_MAX = 1_000;

export type ReconcilerDeps = {
  readonly metadata: Pick<Metadata, "rowSource" | "reader" | "fenceReason" | "holds">;
  readonly blobs: Pick<Blobs, "size" | "lost">;
  readonly images: Images;
  readonly map: PlacementMap;
  readonly policy: Pick<PolicyView, "onChange">;
  readonly membership: Pick<Membership, "onChanged">;
  readonly directory: Pick<PeerDirectory, "onChanged" | "peers" | "reachable">;
  readonly queue: CopyQueue;
  readonly budget: DiskBudget;
  readonly fetchBlob: Pick<FetchBlob, "bring">;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly telemetry: Telemetry;
};

export class Reconciler {
  readonly #deps: ReconcilerDeps;
  readonly #dirty = new DirtyManifests();
  readonly #changed = new Notifier();
  readonly #sweepDue = new Notifier();
  readonly #tasks = new Tasks();
  readonly #stopping = new AbortController();
  /** Version of the map that is being enforced; `undefined` while there is nothing to enforce, or nobody to copy from. */
  #version: string | undefined;
  #laterSweep: Timer | undefined;

  constructor(deps: ReconcilerDeps) {
    this.#deps = deps;
  }

  start(): void {
    const { metadata, policy, membership, directory } = this.#deps;
    const checkMap = (): void => this.#checkMap();
    policy.onChange(checkMap);
    membership.onChanged(checkMap);
    directory.onChanged(checkMap);
    metadata.rowSource().onWritten((rows) => this.#noteWritten(rows));
    checkMap();
    this.#runWhen(this.#changed, async () => await this.#reconcileChanges());
    this.#runWhen(this.#sweepDue, async () => await this.#sweep());
  }

  /** The queue must be stopped at the same time, because a sweep may be waiting for it. */
  async stop(): Promise<void> {
    this.#stopping.abort(new Error("the node is shutting down"));
    await this.#tasks.ended();
    this.#laterSweep?.cancel();
  }

  #checkMap(): void {
    const { map, directory } = this.#deps;
    const version = directory.peers().length > 0 && map.isEnforced ? map.version : undefined;
    if (version === this.#version) return;
    this.#version = version;
    this.#dirty.addAll();
    this.#changed.notify();
  }

  #noteWritten(rows: readonly Write[]): void {
    if (this.#version === undefined) return;
    this.#dirty.addWritten(rows);
    if (!this.#dirty.isEmpty) this.#changed.notify();
    for (const { kind, digest } of blobChangesIn(rows)) if (kind !== "stored") this.#recheck(digest);
  }

  /** Marks as changed an image that wants the blob here, if the blob is missing and there is one. */
  #recheck(digest: Digest): void {
    const { queue, blobs, images, map } = this.#deps;
    const run = async (): Promise<boolean> => {
      if ((await blobs.size(digest)) !== undefined) return true;
      for await (const image of images.containing(digest)) {
        if (!map.isKeeper(map.targetsOf(image), digest)) continue;
        this.#dirty.add(image);
        this.#changed.notify();
        break;
      }
      return true;
    };
    if (queue.backlogOf("recheck") < BACKLOG_MAX) queue.add({ key: `recheck ${digest}`, lane: "recheck", run });
    else this.#sweepLater();
  }

  #runWhen(notifier: Notifier, work: () => Promise<void>): void {
    const { signal } = this.#stopping;
    this.#tasks.begin(async () => {
      for (await notifier.next(signal); !signal.aborted; await notifier.next(signal)) {
        try {
          await work();
        } catch (cause) {
          if (cause instanceof InvariantError) throw cause;
          this.#deps.telemetry.log("warn", "could not compare the images with the policy", { error: cause });
          this.#sweepLater();
        }
      }
    });
  }

  async #reconcileChanges(): Promise<void> {
    const { images, clock, timers } = this.#deps;
    const changed = this.#dirty.take();
    if (changed === "all") return this.#sweepDue.notify();

    const startedMs = clock.monotonicMs();
    await this.#enqueueMissing(images.affectedBy(changed), false);
    const restMs = Math.min(REST_MS_MAX, REST_FACTOR * (clock.monotonicMs() - startedMs));
    await new Notifier().nextWithin(timers, restMs, this.#stopping.signal);
  }

  async #sweep(): Promise<void> {
    const { images, clock, telemetry } = this.#deps;
    const startedMs = clock.monotonicMs();
    const count = await this.#enqueueMissing(images.all(), true);
    const tookMs = Math.round(clock.monotonicMs() - startedMs);
    if (count > 0) telemetry.log("info", "compared all images with the policy", { images: count, tookMs });
  }

  #sweepLater(): void {
    if (this.#stopping.signal.aborted) return;
    this.#laterSweep ??= this.#deps.timers.after(RETRY_MS_MAX, () => {
      this.#laterSweep = undefined;
      this.#sweepDue.notify();
    });
  }

  /** Returns the number of images that it looked at. */
  async #enqueueMissing(pages: AsyncIterable<readonly Image[]>, isBackfill: boolean): Promise<number> {
    const { images, map, queue } = this.#deps;
    let count = 0;
    for await (const page of pages) {
      if (this.#version === undefined || this.#stopping.signal.aborted) break;
      count += page.length;
      const stored = await images.stored(blobsIn(page));
      for (const image of page) {
        const targets = map.targetsOf(image);
        const missing = image.blobs.filter(({ digest }) => !stored.has(digest) && map.isKeeper(targets, digest));
        if (missing.length === 0) continue;
        const lane = `from ${image.authors[0]?.region ?? ""}`;
        if (isBackfill || queue.backlogOf(lane) < 2 * BACKLOG_MAX) this.#enqueue(image, missing, { lane, isBackfill });
        else this.#sweepDue.notify();
        if (isBackfill) await queue.backlogBelow(lane, BACKLOG_MAX);
      }
    }
    return count;
  }

  #enqueue(
    { repo, digest }: ManifestName,
    blobs: readonly SizedBlob[],
    order: { lane: string; isBackfill: boolean },
  ): void {
    const { queue, budget, map, metadata } = this.#deps;
    const version = this.#version;
    for (const blob of blobs) {
      // Asking about all images that contain the blob is slow, and needless while the reason for this job stands.
      const isWanted = async (): Promise<boolean> =>
        (version === this.#version &&
          (await metadata.reader.manifestLink(repo, digest)) !== undefined &&
          (await metadata.reader.linksBlob(repo, blob.digest))) ||
        (this.#version !== undefined && (await map.isWantedHere(blob.digest)));
      const onDropped = (): void => {
        budget.forget(blob.digest);
        this.#sweepLater();
      };
      queue.add({
        key: blob.digest,
        ...order,
        onDropped,
        run: async (signal) => await this.#copy(blob, isWanted, signal),
      });
    }
  }

  async #copy(blob: SizedBlob, isWanted: () => Promise<boolean>, signal: AbortSignal): Promise<boolean> {
    const { blobs, metadata, directory, budget, fetchBlob, telemetry } = this.#deps;
    const { digest, size } = blob;
    if ((await blobs.size(digest)) !== undefined || !(await isWanted())) {
      budget.forget(digest);
      return true;
    }
    // A lost blob has a job of its own.
    if (blobs.lost.has(digest) || !isStaying(metadata) || directory.reachable().length === 0) return false;
    return await budget.admit(blob, async () => {
      await fetchBlob.bring(digest, signal);
      telemetry.count("meridian_placement_copied_bytes_total", NO_LABELS, size);
    });
  }
}
