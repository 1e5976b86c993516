/**
 * Ensures free space for metadata commits. A batch that fails half-way makes the node read-only, which would be too
 * harsh for a full disk: nothing is lost, and the condition is transient. So a batch begins only if there is space for
 * it and for LevelDB's background work. If there is not, most of the *reserve* (preallocated disk space) is released;
 * if that is not enough, the batch is rejected. Other writers may use the space between the check and the write. Then
 * the write fails, the whole reserve is released, and the write is retried once.
 */
import { DiskFullError } from "../../../shared/disk-errors.ts";
import {
  CHECKPOINT_HEADROOM_BYTES,
  COMMIT_SPACE_BYTES,
  RESERVE_PARTS_FOR_DELETES,
  UPLOAD_FREE_BYTES_MIN,
} from "../../../shared/limits.ts";
import type { KvWrite } from "../../ports/kv.ts";
import type { DiskReserve } from "../../ports/reserve.ts";

export class CommitSpace {
  readonly #reserve: DiskReserve;

  constructor(reserve: DiskReserve) {
    this.#reserve = reserve;
  }

  /** Releases all of the reserve but the share kept for deletes, if the batch needs it. @throws {DiskFullError} */
  async expectSpaceForBatch(writes: readonly KvWrite[]): Promise<void> {
    const bytes = sizeOf(writes);
    if (await this.#hasSpaceFor(bytes)) return;
    await this.#reserve.release(RESERVE_PARTS_FOR_DELETES);
    if (!(await this.#hasSpaceFor(bytes))) throw new DiskFullError("no space left for the metadata");
  }

  /** Whether the disk is far from full. */
  get isAmple(): boolean {
    return this.#reserve.freeBytes() >= UPLOAD_FREE_BYTES_MIN;
  }

  /**
   * Checks the free space for a journal checkpoint of `bytes`, which is not urgent. It must leave what commits need, or
   * they would use up the reserve. It need not leave more, because a finished checkpoint frees space.
   * @throws {DiskFullError} when there is less.
   */
  async expectSpaceForCheckpoint(bytes: number): Promise<void> {
    await this.#reserve.measure();
    const hasSpace = this.#reserve.freeBytes() >= CHECKPOINT_HEADROOM_BYTES + bytes;
    if (!hasSpace) throw new DiskFullError("no space left for a checkpoint");
  }

  /**
   * Runs `write`; if the disk is full, releases the reserve and retries once. An `undone` write rolls itself back on
   * `DiskFullError`, and is retried only then. A `repeatable` write is idempotent, and is retried after any error.
   */
  async writeWithRetry(kind: "undone" | "repeatable", write: () => Promise<void>): Promise<void> {
    try {
      await write();
    } catch (cause) {
      const isOutOfSpace = cause instanceof DiskFullError || (kind === "repeatable" && !(await this.#hasSpaceFor(0)));
      if (!isOutOfSpace || this.#reserve.heldBytes() === 0) throw cause;
      await this.#reserve.release();
      await write();
    }
  }

  /** A batch is written twice: to the journal and to the store. */
  async #hasSpaceFor(bytes: number): Promise<boolean> {
    await this.#reserve.measure();
    return this.#reserve.freeBytes() >= COMMIT_SPACE_BYTES + 2 * bytes;
  }
}

function sizeOf(writes: readonly KvWrite[]): number {
  return writes.reduce((sum, write) => sum + write.key.length + (write.kind === "put" ? write.value.length : 0), 0);
}
