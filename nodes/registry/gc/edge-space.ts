/**
 * Frees the disk of an edge when space is short: first deleted content (the trash), then images that no rule selects.
 *
 * A download that lacks space waits for that. If it were refused first, it would discard its partial file, the disk
 * would seem to have space again, and the next attempt would fail at the same offset.
 */
import type { PurgeAnswer, PurgeStep } from "../../../shared/cluster/purge-step.ts";
import { UPLOAD_FREE_BYTES_MIN } from "../../../shared/limits.ts";
import type { Collector } from "../../cluster/gc/collector.ts";
import { DISK_WATCH_MS, type WatchDisk } from "../../cluster/health/watch-disk.ts";
import { pause } from "../../cluster/runtime/deadline.ts";
import { Notifier } from "../../cluster/runtime/notifier.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import { formatManifestName } from "../../storage/images/images.ts";
import { TableScan } from "../../storage/rows/table-scan.ts";
import type { Follow } from "../follow/follow.ts";
import { deleteUnwanted, findUnwanted, type UnwantedImage, type UnwantedImagesDeps } from "./unwanted-images.ts";

const DOWNLOAD_WAIT_MS = 10_000;
/** Cooldown after a cleanup scan that freed too little. It is shorter if the followed images have changed since. */
const RESCAN_MS = { changed: 2_000, unchanged: 30_000 };
/** A download's request for space expires after this time, unless it is repeated. */
const DEMAND_TTL_MS = 15 * 60_000;

type EdgeSpaceDeps = UnwantedImagesDeps &
  Pick<Ports, "disk" | "clock" | "timers" | "telemetry"> & {
    readonly blobs: Pick<Blobs, "space">;
    readonly gc: Pick<Collector, "purgeStep" | "state">;
    readonly follow: Pick<Follow, "onChanged" | "retryNow">;
    readonly watchDisk: Pick<WatchDisk, "shortage" | "space">;
    readonly workers: Pick<Workers, "add" | "signal">;
  };

export class EdgeSpace {
  readonly #deps: EdgeSpaceDeps;
  readonly #spaceRequested = new Notifier();
  /** The free space that the blocked downloads need. */
  #demand: { readonly freeBytes: number; readonly atMs: number } | undefined;
  #stepEnded = new AbortController();
  #failedPassAtMs = Number.NEGATIVE_INFINITY;
  #hasChanged = false;
  #purgeCount = 0;
  #wasLowOnSpace = false;

  constructor(deps: EdgeSpaceDeps) {
    this.#deps = deps;
    deps.blobs.space.reclaimers["edge-images"] = {
      reclaimableBytes: async () => await Promise.resolve(0),
      reclaim: async (bytes, priority) => priority !== "background" && (await this.#requestSpace(bytes)),
      // The size of a download is the hub's word, while that of an upload is only a client's claim.
      reclaimAhead: async (bytes, priority) => priority === "transfer" && (await this.#requestSpace(bytes)),
    };
    deps.follow.onChanged(() => {
      this.#hasChanged = true;
    });
    deps.workers.add({
      name: "edge-space",
      work: async (signal) => {
        try {
          await this.#step(signal);
          return "idle";
        } finally {
          this.#stepEnded.abort();
          this.#stepEnded = new AbortController();
        }
      },
      waitForWork: async (signal) => await this.#spaceRequested.nextWithin(deps.timers, DISK_WATCH_MS, signal),
    });
  }

  /** Requests a cleanup and waits for it. Returns whether any space was freed. */
  async #requestSpace(shortfallBytes: number): Promise<boolean> {
    const { disk, clock, timers, watchDisk, workers } = this.#deps;
    const purges = this.#purgeCount;
    const freeBytes = (await disk.freeBytes()) + shortfallBytes;
    if (this.#purgeCount > purges) return true;
    if (freeBytes > (watchDisk.space?.totalBytes ?? Number.POSITIVE_INFINITY)) return false;
    if (freeBytes >= this.#neededBytes()) this.#demand = { freeBytes, atMs: clock.monotonicMs() };
    if (!this.#isPassDue()) return false;

    this.#spaceRequested.notify();
    await pause(timers, DOWNLOAD_WAIT_MS, AbortSignal.any([this.#stepEnded.signal, workers.signal]));
    return this.#purgeCount > purges;
  }

  async #step(signal: AbortSignal): Promise<void> {
    const { watchDisk, follow, clock } = this.#deps;
    if (this.#demand === undefined && watchDisk.shortage === undefined) {
      if (this.#wasLowOnSpace) follow.retryNow();
      this.#wasLowOnSpace = false;
      return;
    }
    this.#wasLowOnSpace = true;
    if ((await this.#shortfallBytes()) > 0 && this.#isPassDue()) {
      this.#hasChanged = false;
      let isEnough = false;
      try {
        await this.#free(signal);
        isEnough = (await this.#shortfallBytes()) <= 0;
      } finally {
        this.#failedPassAtMs = isEnough ? Number.NEGATIVE_INFINITY : clock.monotonicMs();
      }
    }
    if ((await this.#shortfallBytes()) <= 0) this.#demand = undefined;
  }

  #isPassDue(): boolean {
    const pauseMs = this.#hasChanged ? RESCAN_MS.changed : RESCAN_MS.unchanged;
    return this.#deps.clock.monotonicMs() >= this.#failedPassAtMs + pauseMs && this.#deps.gc.state().state !== "off";
  }

  #neededBytes(): number {
    const demand = this.#demand;
    const isCurrent = demand !== undefined && this.#deps.clock.monotonicMs() - demand.atMs < DEMAND_TTL_MS;
    return isCurrent ? demand.freeBytes : UPLOAD_FREE_BYTES_MIN;
  }

  async #shortfallBytes(): Promise<number> {
    const freeBytes = await this.#deps.disk.freeBytes();
    return this.#neededBytes() - freeBytes;
  }

  async #free(signal: AbortSignal): Promise<void> {
    const deps = this.#deps;
    await this.#purgeTrash(signal);
    let shortfallBytes = await this.#shortfallBytes();
    if (shortfallBytes <= 0) return;

    let hasTrash = false;
    for (const image of await findUnwanted(deps, new TableScan(deps, signal))) {
      signal.throwIfAborted();
      if (!(await deleteUnwanted(deps, image))) continue;
      deps.telemetry.log("info", "deleted an untagged image to free disk space", { image: formatManifestName(image) });
      shortfallBytes -= await this.#unsharedBytes(image);
      // Each purge scans all tables, so delete enough images first and purge them together.
      hasTrash = shortfallBytes > 0 && !image.isPartial;
      if (hasTrash) continue;
      await this.#purgeTrash(signal);
      shortfallBytes = await this.#shortfallBytes();
      if (shortfallBytes <= 0) return;
    }
    if (hasTrash) await this.#purgeTrash(signal);
  }

  async #unsharedBytes({ blobs }: UnwantedImage): Promise<number> {
    const { reader } = this.#deps.metadata;
    let bytes = 0;
    for (const blob of blobs) {
      if ((await reader.repositoryOfBlob(blob)) === undefined) bytes += (await reader.blobSize(blob)) ?? 0;
    }
    return bytes;
  }

  /** Runs the purge steps locally, since an edge has no peers. @throws while GC is suspended, as during a backup. */
  async #purgeTrash(signal: AbortSignal): Promise<void> {
    const perform = async (step: PurgeStep): Promise<PurgeAnswer> => {
      const answer = await this.#deps.gc.purgeStep(step, signal);
      if (answer.problem !== undefined) throw new Error(`cannot free disk space: ${answer.problem}`);
      return answer;
    };
    for (;;) {
      const { items, hasMore } = await perform({ kind: "list", target: "trash" });
      const digests = items.filter(({ keptBy }) => keptBy.length === 0).map(({ digest }) => digest);
      if (digests.length === 0) return;
      const blobs = await perform({ kind: "remove-blobs", digests });
      const manifests = await perform({ kind: "remove-manifests", digests });
      if (blobs.items.length + manifests.items.length === 0) return;
      this.#purgeCount += 1;
      if (hasMore !== true) return;
    }
  }
}
