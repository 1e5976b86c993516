/**
 * Monitors free disk space, and preallocates ballast files (the *reserve*) while space is plentiful. Once a commit has
 * needed the reserve, this node refuses local writes other than deletes. The remaining space goes to work in progress,
 * replication and garbage collection. Writes resume when there is enough free space for uploads.
 */

import { DiskFullError, DurabilityError } from "../../../shared/disk-errors.ts";
import { formatSize } from "../../../shared/format.ts";
import {
  COMMIT_SPACE_BYTES,
  RESERVE_BYTES,
  RESERVE_PARTS_FOR_DELETES,
  UPLOAD_FREE_BYTES_MIN,
} from "../../../shared/limits.ts";
import type { DiskSpace } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { DiskReserve } from "../../ports/reserve.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { Progress, Workers } from "../runtime/worker.ts";

export const DISK_WATCH_MS = 1_000;
/** Delay after startup before the reserve is allocated. It then grows by one file per free-space check. */
export const RESERVE_START_MS = 10_000;
const SPACE_FOR_DELETES_BYTES = 2 * COMMIT_SPACE_BYTES;

export type WatchDiskDeps = Pick<Ports, "clock" | "telemetry"> & {
  readonly reserve: DiskReserve;
  readonly metadata: Pick<Metadata, "writeGate" | "fence" | "fenceReason">;
  readonly workers: Workers;
};

export class WatchDisk {
  /** Called when a shortage begins. */
  onShortage: () => void = () => undefined;
  readonly #deps: WatchDiskDeps;
  readonly #spaceAvailable = new Notifier();
  #startedMs: number | undefined;
  /** The reserve's size at the last check. If it has shrunk since, a metadata commit ran out of space. */
  #reservedBytes: number;
  #space: DiskSpace | undefined;
  #shortage: string | undefined;

  constructor(deps: WatchDiskDeps) {
    this.#deps = deps;
    this.#reservedBytes = deps.reserve.heldBytes();
    deps.metadata.writeGate.releaseDiskReserve = async () => await this.#releaseReserve();
    deps.workers.every(DISK_WATCH_MS, { name: "watch-disk", work: async () => await this.#check() });
    // A separate worker, so that a slow write does not delay the checks.
    deps.workers.add({
      name: "disk-reserve",
      work: async () => await this.#growReserve(),
      waitForWork: async (signal) => await this.#spaceAvailable.next(signal),
      retryMs: () => DISK_WATCH_MS,
    });
  }

  /** Why uploads, and pulls of non-local layers, are refused; `undefined` while there is enough free space. */
  get shortage(): string | undefined {
    return this.#shortage;
  }

  /** The free and total space, as measured by the last check. */
  get space(): DiskSpace | undefined {
    return this.#space;
  }

  async #releaseReserve(): Promise<void> {
    const { reserve } = this.#deps;
    const isLow = async (): Promise<boolean> =>
      ((await this.#freeBytes()) ?? Number.POSITIVE_INFINITY) < SPACE_FOR_DELETES_BYTES;
    if (await isLow()) await reserve.release(RESERVE_PARTS_FOR_DELETES);
    if (await isLow()) await reserve.release();
  }

  async #check(): Promise<void> {
    const { reserve, metadata, telemetry } = this.#deps;
    const freeBytes = await this.#freeBytes();
    if (freeBytes === undefined) return;
    const heldBytes = reserve.heldBytes();
    telemetry.set("meridian_storage_free_bytes", {}, freeBytes);
    telemetry.set("meridian_storage_reserve_bytes", {}, heldBytes);
    this.#updateShortage(freeBytes);
    const wasReserveUsed = heldBytes < this.#reservedBytes;
    if (wasReserveUsed) telemetry.log("error", "the disk was full: metadata now uses the reserve", { freeBytes });
    const isBlocked = metadata.writeGate.reason("disk") !== undefined;
    if (freeBytes >= UPLOAD_FREE_BYTES_MIN) metadata.writeGate.lift("disk");
    else if (wasReserveUsed || isBlocked) {
      metadata.writeGate.hold("disk", `its disk is full: ${formatSize(freeBytes)} free, and the reserve is in use`);
    }
    this.#reservedBytes = heldBytes;
    if (this.#mayGrowReserve(freeBytes)) this.#spaceAvailable.notify();
  }

  /** Returns the free bytes. Fences the node when that query fails, as on a lost volume: writes would fail too. */
  async #freeBytes(): Promise<number | undefined> {
    const { reserve, metadata } = this.#deps;
    try {
      await reserve.measure();
      const space = { freeBytes: reserve.freeBytes(), totalBytes: reserve.totalBytes() };
      // Some network file systems report exabytes, which exceed a safe integer.
      this.#space = space.totalBytes > 0 && Object.values(space).every(Number.isSafeInteger) ? space : undefined;
      return space.freeBytes;
    } catch (cause) {
      metadata.fence(new DurabilityError(`cannot read the free space of the disk: ${String(cause)}`, { cause }));
      return undefined;
    }
  }

  /** Logs a shortage once when it begins, and once when it is over. */
  #updateShortage(freeBytes: number): void {
    const { telemetry } = this.#deps;
    const wasLow = this.#shortage !== undefined;
    const isLow = freeBytes < UPLOAD_FREE_BYTES_MIN;
    const threshold = formatSize(UPLOAD_FREE_BYTES_MIN);
    this.#shortage = isLow ? `${formatSize(freeBytes)} free; uploads are refused below ${threshold}` : undefined;
    if (isLow === wasLow) return;
    if (isLow) this.onShortage();
    if (isLow) telemetry.log("warn", "uploads are refused: the disk is nearly full", { freeBytes });
    else telemetry.log("info", "uploads are accepted again: the disk has enough free space", { freeBytes });
  }

  /** Whether the reserve may grow: enough free space for uploads must remain once it is full. */
  #mayGrowReserve(freeBytes: number): boolean {
    const { reserve, metadata, clock } = this.#deps;
    this.#startedMs ??= clock.monotonicMs();
    if (reserve.isFullyAllocated() || metadata.fenceReason() !== undefined) return false;
    if (clock.monotonicMs() - this.#startedMs < RESERVE_START_MS) return false;
    return freeBytes - (RESERVE_BYTES - reserve.heldBytes()) >= UPLOAD_FREE_BYTES_MIN;
  }

  async #growReserve(): Promise<Progress> {
    const { reserve, metadata, telemetry } = this.#deps;
    if (!this.#mayGrowReserve((await this.#freeBytes()) ?? 0)) return "idle";
    try {
      await reserve.take();
      this.#reservedBytes = reserve.heldBytes();
    } catch (cause) {
      if (cause instanceof DurabilityError) metadata.fence(cause);
      // If other writes used the space first, the next check decides again.
      else if (!(cause instanceof DiskFullError)) {
        telemetry.count("meridian_storage_errors_total", { operation: "take-reserve" });
        throw cause;
      }
    }
    return "idle";
  }
}
